name: CI

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    # The weekly run detects vulnerabilities that are published after a change was merged.
    - cron: "17 4 * * 1"
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        target: [lint, docs, test, demo, vulncheck, docker-build]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: .go-version
      - run: make ${{ matrix.target }}

  test-e2e:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the previous release from the Git history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: .go-version
          cache: false
      # The runner has conda, but the container below does not.
      - name: Install the test programs from conda-forge
        run: PATH="$PATH:$CONDA/bin" go run ./hack/servers/build vault seaweedfs cosign helm
      # The node and packaging tests require root and Debian's packages.
      - name: Run make test-e2e on Debian
        run: |
          docker run --rm --init --privileged --cgroupns=host --env CI \
            --volume "$PWD:/workspace" --volume /tmp --workdir /workspace \
            "golang:$(cat .go-version)-bookworm" bash -euc '
              apt-get update
              apt-get install --yes --no-install-recommends e2fsprogs iproute2 python3-pip systemd
              git config --global --add safe.directory /workspace
              make test-e2e'
