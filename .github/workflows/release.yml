# Publishes the images, the chart and a GitHub release for a version tag after all CI jobs have
# passed for that tag. The RELEASE_KEY secret is required; see docs/release.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: .go-version
          # Release artifacts must not depend on a cache that another workflow can write.
          cache: false
      # These are the versions that the tests use. The runner provides skopeo.
      - name: Install cosign and Helm
        run: |
          PATH="$PATH:$CONDA/bin" go run ./hack/servers/build cosign helm
          echo "$PWD/bin/servers" >> "$GITHUB_PATH"
      - name: Write the signing key
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          umask 077
          printf '%s\n' "${RELEASE_KEY:?the secret is not set; see docs/release.md}" > "$RUNNER_TEMP/key.pem"
          echo "SIGNING_KEY=$RUNNER_TEMP/key.pem" >> "$GITHUB_ENV"
      - name: Build the release artifacts
        run: make release VERSION="$GITHUB_REF_NAME" REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
      - name: Push and sign the images and the chart
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          make publish
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$PRERELEASE" --notes-file CHANGELOG.md dist/*
