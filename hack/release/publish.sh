#!/usr/bin/env bash
# Pushes the images and the chart of a signed release to the registry that it was built for, and
# signs them with cosign. The script requires skopeo, helm and cosign, which use the credentials from
# `docker login`. If it is interrupted, run it again. See docs/release.md.
#
# Usage: publish.sh RELEASE_DIR SIGNING_KEY
set -euo pipefail

fail() { echo "publish: $1" >&2; exit 1; }

[ -f "${2:-}" ] || fail "the signing key is missing; set SIGNING_KEY to the key file that signed the release"
signing_key=$(realpath "$2")
cd "$1"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for tool in cosign helm skopeo; do
	command -v "$tool" >/dev/null || fail "$tool is not in PATH; install it"
done
openssl dgst -sha256 -prverify "$signing_key" -signature SHA256SUMS.sig SHA256SUMS ||
	fail "the release is not signed with this key; run make release with the same SIGNING_KEY"
sha256sum --check --quiet SHA256SUMS || fail "the release was modified; run make release again"

mapfile -t images <images.txt
registry=${images[0]%/*}
[ "$registry" != localhost ] || fail "the release was built without a registry; run make release with REGISTRY set"
chart=$(echo baokms-*.tgz)
version=v$(basename "${chart#baokms-}" .tgz)

# cosign signs only with keys in its own encrypted format.
COSIGN_PASSWORD=$(openssl rand -hex 32)
export COSIGN_PASSWORD
cosign import-key-pair --key "$signing_key" --output-key-prefix "$work/cosign"

# sign REFERENCE signs a digest and any per-architecture images below it, and verifies the result.
sign() {
	cosign sign --yes --recursive --key "$work/cosign.key" "$1"
	cosign verify --key release-key.pem "$1" >/dev/null
	echo "Published $1"
}

for image in "${images[@]}"; do
	repository=${image%@*}
	# The checksums have authenticated the archive, so skopeo needs no trust policy.
	skopeo --insecure-policy copy --all --preserve-digests --retry-times 3 \
		"oci-archive:${repository##*/}-$version-image.tar" "docker://$repository:$version"
	sign "$image"
done

# The chart is last, so that it never references a missing image. Its digest comes from the push,
# because a tag could be changed before it is signed.
helm push "$chart" "oci://$registry/charts" 2>&1 | tee "$work/helm.log"
sign "$registry/charts/baokms@$(sed -n 's/^Digest: //p' "$work/helm.log")"
