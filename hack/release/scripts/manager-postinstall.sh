#!/bin/sh
# Runs after an installation or upgrade. A shell or kubectl may prefer a copy from an archive.
set -e
for dir in /usr/local/sbin /usr/local/bin /usr/sbin /opt/bin; do
	for copy in "$dir/bao-kms-manager" "$dir/kubectl-baokms"; do
		if [ -e "$copy" ] && ! [ "$copy" -ef /usr/bin/bao-kms-manager ]; then
			echo "bao-kms-manager: $copy is a copy that the package does not upgrade; remove it" >&2
		fi
	done
done
