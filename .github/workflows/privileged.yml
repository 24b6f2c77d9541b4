# Runs make targets as root on Debian, which the node and packaging tests require.
name: Privileged tests

on:
  workflow_call:
    inputs:
      targets:
        type: string
        required: true
      timeout-minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  make:
    name: ${{ inputs.targets }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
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
        run: PATH="$PATH:$CONDA/bin" go run ./hack/servers/build vault seaweedfs cosign helm kubernetes-oldest
      - name: Install OpenTofu from conda-forge
        if: contains(inputs.targets, 'nightly')
        run: PATH="$PATH:$CONDA/bin" go run ./hack/servers/build opentofu
      - name: Run make on Debian
        env:
          TARGETS: ${{ inputs.targets }}
        run: |
          docker run --rm --init --privileged --cgroupns=host --env CI --env TARGETS \
            --volume "$PWD:/workspace" --volume /tmp --workdir /workspace \
            "golang:$(cat .go-version)-bookworm" bash -euc '
              apt-get update
              apt-get install --yes --no-install-recommends e2fsprogs iproute2 jq python3-pip systemd
              git config --global --add safe.directory /workspace
              make $TARGETS'
