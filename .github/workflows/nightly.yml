name: Nightly

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-nightly:
    strategy:
      fail-fast: false
      matrix:
        # Together, these targets are `make test-nightly`.
        target: [nightly-suites, nightly-others]
    uses: ./.github/workflows/privileged.yml
    with:
      targets: ${{ matrix.target }}
      timeout-minutes: 330
