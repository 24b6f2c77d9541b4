# Run `make help` to list the targets. docs/develop.md describes the development workflow.

SHELL         := /bin/bash
.SHELLFLAGS   := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS     += --no-print-directory

BIN     := bin
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo v0.0.0-unknown)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
DATE    ?= $(shell git log -1 --format=%cI 2>/dev/null || echo unknown)
DIRTY   ?= $(shell test -z "$$(git status --porcelain 2>/dev/null)" && echo false || echo true)

VERSION_PKG := github.com/baokms/baokms/internal/version
LDFLAGS     := -s -w -X $(VERSION_PKG).number=$(VERSION) -X $(VERSION_PKG).commit=$(COMMIT) \
	-X $(VERSION_PKG).buildDate=$(DATE) -X $(VERSION_PKG).dirty=$(DIRTY)

# All targets use the same build flags so that they share the build cache. Deferring garbage
# collection in the short-lived compiler processes shortens a cold build by about 20%.
export CGO_ENABLED := 0
export GOFLAGS     += -trimpath '-toolexec=env GOGC=off GOMEMLIMIT=1GiB'

# The Go version of release builds and container images.
GO_VERSION := $(shell cat .go-version)
# The Go modules that contain project code.
MODULES := . test/packaging hack/release

CONTAINER_TOOL ?= docker
KUBECTL        ?= kubectl
CONTROLLER_GEN ?= go tool controller-gen
ACTIONLINT     ?= go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
CRD_REF_DOCS   ?= go run github.com/elastic/crd-ref-docs@v0.3.0
GOLANGCI_LINT  ?= go run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GOVULNCHECK    ?= go run golang.org/x/vuln/cmd/govulncheck@v1.11.0

##@ General

.PHONY: help
help: ## List the targets
	@awk 'BEGIN {FS = ":.*## "} /^##@/ {printf "\n%s\n", substr($$0, 5)} \
		/^[a-z0-9-]+:.*## / {printf "  %-18s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# Hides the line that a first build prints for each downloaded module.
DEMO_BUILD_FILTER = $(if $(filter 1,$(VERBOSE)),,2>&1 | sed -u '/^go: downloading /d')

# The demo builds the manager in the background. Before it starts, the servers are downloaded while
# the provider compiles. The first command compiles the standard packages that both jobs need.
.PHONY: demo
demo: ## Encrypt a Secret, then rotate and retire a key version (VERBOSE=1, DEMO_KEEP=1)
	@echo "Installing the servers and building the provider; the first run takes a few minutes"
	@go build -o /dev/null ./hack/servers/build
	@$(MAKE) --jobs=2 envtest demo-binaries
	@$(BIN)/demo

.PHONY: demo-binaries
demo-binaries:
	@$(MAKE) provider $(DEMO_BUILD_FILTER)
	@echo "Building $(BIN)/demo"
	@go build -ldflags '-s -w' -o $(BIN)/demo ./hack/demo $(DEMO_BUILD_FILTER)

.PHONY: demo-openbao
demo-openbao: require-root build servers tools ## Operate an OpenBaoCluster on a local node (requires root)
	@go run ./hack/demo openbao

##@ Development

# generate-role generates an RBAC role. Arguments: role name, Go package, output file.
generate-role = $(CONTROLLER_GEN) rbac:roleName=$(1),fileName=$(notdir $(3)),headerFile=hack/generated-header.yaml.txt \
	paths=$(2) output:rbac:dir=$(dir $(3))

.PHONY: manifests
manifests: ## Generate CRDs and RBAC roles, and copy the shared manifests, alerts and dashboards into the chart
	$(CONTROLLER_GEN) crd:headerFile=hack/generated-header.yaml.txt paths=./api/v1alpha1 output:crd:dir=config/crd/bases
	mv config/crd/bases/kms.baokms.io_openbaoclusters.yaml config/crd/openbao/
	$(call generate-role,bao-kms-manager,./internal/controller/kmsrotationplan,config/rbac/manager-role.yaml)
	$(call generate-role,bao-kms-openbao,./internal/controller/openbaocluster,config/openbao/role.yaml)
	$(call generate-role,bao-kms-node-reporter,./internal/reporter,config/rbac/reporter-role.yaml)
	cd charts/baokms/files && for file in $$(find . -type f); do cp "$(CURDIR)/config/$$file" "$$file"; done
	cp deploy/prometheus/*alerts.yaml deploy/grafana/*.json charts/baokms/monitoring/

.PHONY: generate
generate: ## Generate DeepCopy methods and the CRD reference
	$(CONTROLLER_GEN) object paths=./api/...
	$(CRD_REF_DOCS) --log-level=ERROR --config=hack/crd-ref-docs.yaml --source-path=api --max-depth=20 \
		--renderer=markdown --output-path=docs/reference/api.md

.PHONY: fmt
fmt: ## Format the Go code
	gofmt -w api cmd docs hack internal test

.PHONY: lint
lint: ## Run golangci-lint and actionlint, and verify go.mod and generated files
	for module in $(MODULES); do (cd $$module; go mod tidy -diff; $(GOLANGCI_LINT) run); done
	$(ACTIONLINT)
	hack/verify-generated.sh

.PHONY: vulncheck
vulncheck: ## Check the binaries' code and the release toolchain for known vulnerabilities
	GOTOOLCHAIN=go$(GO_VERSION) $(GOVULNCHECK) ./cmd/...

##@ Documentation

$(BIN)/mkdocs: hack/docs/requirements.txt
	rm -rf $@ $@.tmp
	python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
		--no-compile --no-deps --only-binary=:all: --target $@.tmp --requirement $<
	mv $@.tmp $@

# The site includes Mermaid, which the theme would otherwise load from another host.
MERMAID_VERSION := 11.17.2
MERMAID_SHA256  := 6ad2f42c3fc26bbf9e45cbb6d11898972573ea52b33a5f4ff51952899f950ffd
MERMAID         := $(BIN)/mermaid-$(MERMAID_VERSION).min.js

$(MERMAID):
	@command -v npm >/dev/null || { echo "docs: npm is not in PATH; install it to download Mermaid" >&2; exit 1; }
	mkdir -p $@.tmp
	npm pack --loglevel=error --pack-destination $@.tmp mermaid@$(MERMAID_VERSION)
	echo "$(MERMAID_SHA256)  $@.tmp/mermaid-$(MERMAID_VERSION).tgz" | sha256sum --check --quiet
	tar -xzf $@.tmp/mermaid-$(MERMAID_VERSION).tgz -C $@.tmp package/dist/mermaid.min.js
	mv $@.tmp/package/dist/mermaid.min.js $@
	rm -r $@.tmp

MKDOCS := MERMAID_SCRIPT=$(MERMAID) PYTHONPATH=$(BIN)/mkdocs PYTHONPYCACHEPREFIX=$(BIN)/pycache python3 -m mkdocs

.PHONY: docs
docs: build $(BIN)/mkdocs $(MERMAID) ## Build the documentation site in bin/site and check its links
	$(MKDOCS) build

.PHONY: docs-serve
docs-serve: build $(BIN)/mkdocs $(MERMAID) ## Preview the documentation site at http://127.0.0.1:8000
	$(MKDOCS) serve --no-strict --livereload

##@ Test

# `make lint` runs go vet.
GO_TEST := go test -vet=off -timeout 45m $(TESTFLAGS)
# The test cache does not track the binaries that these tests start.
GO_TEST_UNCACHED := $(GO_TEST) -count=1

# A test's directory selects its tier. See docs/design/testing.md.
UNIT_PACKAGES        = $(shell go list -find ./api/... ./cmd/... ./internal/... ./hack/servers/... ./test/architecture)
INTEGRATION_PACKAGES = ./test/integration/... ./test/conformance/... ./test/framework/...
# The concurrent packages of the provider run under the race detector. `make fuzz` covers the rest.
RACE_PACKAGES = $(shell go list -find ./cmd/provider ./internal/provider/cli/benchmark \
	./internal/provider/{auth,backend,files,kms,observe,openbao,serve,status,store,transit,watch}/...)

.PHONY: test
test: test-unit test-integration ## Run the unit and integration tests (no root required)

.PHONY: test-unit
test-unit: ## Run the unit tests
	@CGO_ENABLED=1 $(GO_TEST) -race $(RACE_PACKAGES)
	@$(GO_TEST) $(filter-out $(RACE_PACKAGES),$(UNIT_PACKAGES))

.PHONY: test-integration
test-integration: build envtest ## Run the integration tests against OpenBao, etcd and kube-apiserver
	$(GO_TEST_UNCACHED) $(INTEGRATION_PACKAGES)

# The suites below use the newest Kubernetes, which `make servers` compiles.
GO_TEST_SUITE := KUBEBUILDER_ASSETS=$(CURDIR)/bin/servers $(GO_TEST_UNCACHED)

# Each directory in test/e2e is a target: e2e-node, e2e-kine and so on.
E2E_SUITES := $(patsubst test/e2e/%/,e2e-%,$(sort $(wildcard test/e2e/*/)))
# These suites either saturate the CPU or use production timeouts, so they run alone. The others
# mostly wait for servers, so they run two at a time.
E2E_SERIAL   := e2e-resilience e2e-faults e2e-robustness e2e-node
E2E_PARALLEL := $(filter-out $(E2E_SERIAL),$(E2E_SUITES)) e2e-packaging e2e-vault e2e-hack

.PHONY: test-e2e
test-e2e: require-root ## Run at least one path through every feature (requires root)
	@$(MAKE) --jobs=1 $(E2E_SERIAL)
	@$(MAKE) --jobs=2 --keep-going $(E2E_PARALLEL)

.PHONY: $(E2E_SERIAL) $(E2E_PARALLEL)
$(E2E_SERIAL) $(E2E_PARALLEL): require-root build servers tools
$(E2E_SUITES): e2e-%:
	$(GO_TEST_SUITE) ./test/e2e/$*
e2e-packaging:
	cd test/packaging && $(GO_TEST_SUITE) -p 1 ./...
	cd hack/release && $(GO_TEST_SUITE) .
e2e-vault:
	BAOKMS_TEST_BACKEND=vault $(GO_TEST_SUITE) ./test/conformance
	BAOKMS_TEST_BACKEND=vault $(GO_TEST_SUITE) -run '^TestInit' ./test/integration/setup
	BAOKMS_TEST_BACKEND=vault $(GO_TEST_SUITE) -run '^TestPin' ./test/integration/startup
e2e-hack:
	$(GO_TEST_SUITE) -p 1 ./hack/demo/... ./hack/bench

# Each directory in test/nightly is a target: nightly-node, nightly-threenodes and so on.
NIGHTLY_SUITES := $(patsubst test/nightly/%/,nightly-%,$(sort $(wildcard test/nightly/*/)))
# These targets repeat directories of the other tiers with other servers or for a longer time.
NIGHTLY_VARIANTS := nightly-integration nightly-vault nightly-resilience

.PHONY: test-nightly
test-nightly: require-root ## Run the long variants, three nodes, soak, fuzz and upstream tests (requires root)
	@$(MAKE) --jobs=1 --keep-going nightly-suites nightly-others

# The scheduled workflow runs these two parts as separate jobs, because a job may take at most six hours.
.PHONY: nightly-suites nightly-others
nightly-suites:
	@$(MAKE) --jobs=1 --keep-going $(NIGHTLY_SUITES)
nightly-others:
	@$(MAKE) --jobs=1 --keep-going $(NIGHTLY_VARIANTS) conformance soak fuzz

.PHONY: $(NIGHTLY_SUITES) $(NIGHTLY_VARIANTS)
$(NIGHTLY_SUITES) $(NIGHTLY_VARIANTS): require-root build servers tools
$(NIGHTLY_SUITES): nightly-%:
	$(GO_TEST_SUITE) -timeout 3h -v ./test/nightly/$*
nightly-node: servers-nightly
nightly-platforms: tools-platforms provider-arm64
nightly-integration:
	$(GO_TEST_SUITE) ./test/integration/...
nightly-vault:
	BAOKMS_TEST_BACKEND=vault $(GO_TEST_SUITE) ./test/integration/setup ./test/integration/provider
	BAOKMS_TEST_BACKEND=vault $(GO_TEST_SUITE) -run 'Revoked|AnotherTeam|CopyOfDisk' ./test/e2e/tpm
nightly-resilience:
	BAOKMS_TEST_BOUND=large $(GO_TEST_SUITE) ./test/e2e/resilience

.PHONY: conformance
conformance: build servers ## Run the upstream Kubernetes KMS v2 tests against the provider
	@test/conformance/official/run.sh

SEED     ?= random
SOAKTIME ?= 30m

.PHONY: soak
soak: require-root build envtest ## Inject random faults for SOAKTIME (requires root; SEED=N repeats a schedule)
	KUBEBUILDER_ASSETS=$${KUBEBUILDER_ASSETS:-bin/servers/envtest} \
		$(GO_TEST_UNCACHED) -timeout 0 -v ./test/e2e/faults -args -seed $(SEED) -duration $(SOAKTIME)

ROBUSTNESSTIME ?= 30m
# A file of steps to replay instead of random histories. With SHORTEN=true, a failing one is also shortened.
HISTORY ?=
SHORTEN ?= false

.PHONY: robustness
robustness: require-root build servers tools ## Operate clusters at random for ROBUSTNESSTIME (requires root; SEED=N, HISTORY=FILE)
	$(GO_TEST_SUITE) -timeout 0 -v -run $(if $(HISTORY),Saved,Random) ./test/nightly/robustness -args \
		-seed $(SEED) -duration $(ROBUSTNESSTIME) -history '$(abspath $(HISTORY))' -shorten=$(SHORTEN)

FUZZTIME ?= 2m

.PHONY: fuzz
fuzz: ## Run all race tests, the large model checks, and each fuzz target for FUZZTIME
	CGO_ENABLED=1 $(GO_TEST) -race ./api/... ./cmd/... ./internal/...
	BAOKMS_TEST_BOUND=large $(GO_TEST) -timeout 60m ./internal/provider/auth ./internal/provider/registry
	@hack/fuzz.sh $(FUZZTIME)

.PHONY: bench-openbao
bench-openbao: build servers ## Measure the OpenBaoCluster controller's memory with 50 clusters (Linux)
	$(GO_TEST_SUITE) -run '^$$' -bench OpenBaoControllerMemory -benchtime 50x ./test/e2e/manager

PLANS ?= 1000

.PHONY: bench-plans
bench-plans: build envtest ## Measure the manager's CPU and memory with PLANS plans of three nodes each (Linux)
	$(GO_TEST) -run '^$$' -bench PlanController -benchtime $(PLANS)x ./test/integration/manager

.PHONY: bench
bench: build envtest ## Compare the provider with direct Transit requests (BESIDE=FILE adds a second binary)
	go test -run '^$$' -bench . -benchmem ./internal/identity ./internal/provider/...
	go run ./hack/bench $(if $(BESIDE),-baseline $(BESIDE))

##@ Build

.PHONY: build
build: provider manager ## Build bin/bao-kms-provider and bin/bao-kms-manager

.PHONY: provider manager
provider manager:
	@echo "Building $(BIN)/bao-kms-$@ $(VERSION)"
	@go build -ldflags '$(LDFLAGS)' -o $(BIN)/bao-kms-$@ ./cmd/$@

.PHONY: provider-arm64
provider-arm64:
	@GOOS=linux GOARCH=arm64 $(MAKE) provider BIN=$(BIN)/linux-arm64

.PHONY: run
run: manager ## Run the KMSRotationPlan controller against the current kubeconfig context (ARGS=...)
	$(BIN)/bao-kms-manager run --leader-elect=false $(ARGS)

IMG          ?= bao-kms-manager:dev
PROVIDER_IMG ?= bao-kms-provider:dev
BUILD_ARGS    = $(foreach name,GO_VERSION VERSION COMMIT DATE DIRTY,--build-arg $(name)=$($(name)))

.PHONY: docker-build
docker-build: ## Build the development images IMG and PROVIDER_IMG
	$(CONTAINER_TOOL) build $(BUILD_ARGS) --target manager --tag $(IMG) .
	$(CONTAINER_TOOL) build $(BUILD_ARGS) --target provider --tag $(PROVIDER_IMG) .

# The registry prefix of release images. The default suits images that are imported on each node.
REGISTRY ?= localhost
# The RSA or EC private key file that signs the release checksums, the images and the chart.
SIGNING_KEY ?=
# The platforms of a release. Each one takes several minutes to compile.
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.PHONY: release
release: export GOTOOLCHAIN := go$(GO_VERSION)
release: ## Write the release artifacts to dist/ (tag the commit, or set VERSION=v1.2.3)
	@[ $(DIRTY) = false ] || { echo "release: the working tree has uncommitted changes; commit them first" >&2; exit 1; }
	@cd hack/release && go run . -version $(VERSION)
	@rm -rf dist $(BIN)/release
	@$(MAKE) build
	@for platform in $(subst /,-,$(PLATFORMS)); do \
		GOOS=$${platform%-*} GOARCH=$${platform#*-} $(MAKE) build BIN=$(BIN)/release/$$platform; \
	done
	@cd hack/release && go run . -version $(VERSION) -date $(DATE) -registry $(REGISTRY) \
		-key '$(abspath $(SIGNING_KEY))' -bin-dir '$(CURDIR)/$(BIN)/release' -output-dir '$(CURDIR)/dist'

.PHONY: publish
publish: ## Push the images and the chart from dist/, and sign them with SIGNING_KEY
	hack/release/publish.sh dist '$(SIGNING_KEY)'

##@ Deployment

.PHONY: install
install: ## Install the CRDs in the current kubeconfig context
	$(KUBECTL) apply --server-side -k config/crd

.PHONY: deploy
deploy: ## Deploy the CRDs, the manager and the node reporters with the image IMG
	$(KUBECTL) kustomize config/default | sed 's|image: bao-kms-manager:latest|image: $(IMG)|' | \
		$(KUBECTL) apply --server-side -f -

##@ Test dependencies

.PHONY: envtest
envtest: ## Install OpenBao, etcd, kube-apiserver and kubectl, prebuilt where possible
	@go run ./hack/servers/build openbao envtest

.PHONY: servers
servers: ## Install the test servers, and build the newest supported Kubernetes from source
	@go run ./hack/servers/build

.PHONY: servers-nightly
servers-nightly: ## Build kube-router and a seal plugin, which only the nightly tests need
	@go run ./hack/servers/build kube-router seal-plugin

.PHONY: tools
tools: ## Extract Prometheus, containerd and SQL servers from Debian packages into bin/tools
	@hack/tools.sh

.PHONY: tools-platforms
tools-platforms: ## Install dnf, QEMU, umoci and OpenTofu, which only the nightly tests need
	@hack/tools.sh platforms
	@go run ./hack/servers/build opentofu

.PHONY: require-root
require-root:
	@[ "$$(id -u)" = 0 ] || { echo "this target creates mounts, namespaces and cgroups; run it as root" >&2; exit 1; }
