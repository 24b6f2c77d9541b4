name: Nightly

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-nightly:
    uses: ./.github/workflows/privileged.yml
    with:
      targets: test-nightly
      timeout-minutes: 330
