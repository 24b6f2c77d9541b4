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
    uses: ./.github/workflows/privileged.yml
    with:
      # As root, `make test` includes the tests that need privileges.
      targets: test test-e2e
      timeout-minutes: 90
