#!/usr/bin/env bash
# Extracts test tools from Debian packages into bin/tools: Prometheus and promtool for the alert
# tests, unless both are in PATH, the container runtime, iptables and SSH for the test nodes, the
# databases for test/e2e/kine, a TPM emulator, and a registry and skopeo for hack/release. Ansible
# comes from PyPI. With the argument "platforms", it extracts only the tools of test/nightly/platforms.
# The script installs no system packages, needs no root, and prints nothing if the tools are present.
set -euo pipefail
cd "$(dirname "$0")/.."
dir=bin/tools
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

is_usable() { "$1" --version >/dev/null 2>&1; }
fail() { echo "tools: $1" >&2; exit 1; }

apt_options=()

# update_package_lists downloads the package lists to a private directory, which does not require
# root, and makes later downloads use them.
update_package_lists() {
	mkdir -p "$work/lists/partial" "$work/cache"
	apt_options=(-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work/cache")
	apt-get "${apt_options[@]}" update >>"$work/log" 2>&1
}

download_packages() {
	(cd "$work/debs" && apt-get "${apt_options[@]}" download "$@") >>"$work/log" 2>&1
}

# extract_packages DIR PACKAGE... downloads the packages and extracts them into DIR.
extract_packages() {
	local dest=$1 deb tool
	shift
	echo "tools: downloading Debian packages: $*"
	for tool in apt-get dpkg-deb; do
		command -v "$tool" >/dev/null || fail "$tool is not in PATH; run this script on a Debian-based system"
	done
	mkdir -p "$work/debs" "$dest"
	rm -f "$work"/debs/*
	if ! download_packages "$@"; then
		# The system's package lists may be missing or outdated. A partial update may be sufficient.
		update_package_lists || true
		if ! download_packages "$@"; then
			tail -n 10 "$work/log" >&2
			fail "the download failed; check the network connection and the APT sources"
		fi
	fi
	for deb in "$work"/debs/*.deb; do dpkg-deb -x "$deb" "$dest"; done
}

# extract_with_libraries NAME PACKAGE... extracts the packages, and the shared libraries that they
# need and the system lacks, into bin/tools/NAME. The tests use neither Perl nor PostgreSQL's JIT.
extract_with_libraries() {
	local name=$1 libraries
	shift
	mapfile -t libraries < <(apt-get "${apt_options[@]}" --simulate --no-install-recommends install "$@" |
		awk '/^Inst lib/ && $2 !~ /^libc(6|-)|-dev$|perl|llvm|z3/ {print $2}')
	extract_packages "$work/$name" "$@" "${libraries[@]}"
	rm -rf "$work/$name"/usr/share/{doc,locale} "$work/$name"/usr/lib/postgresql/*/lib/bitcode "${dir:?}/$name"
	mv "$work/$name" "$dir/$name"
}

# extract_platform_tools extracts umoci, QEMU for arm64, and dnf. dnf runs on a minimal test machine,
# so it gets all of its dependencies, including those that this system has.
extract_platform_tools() {
	local packages
	update_package_lists || true
	mapfile -t packages < <(apt-get "${apt_options[@]}" -o Dir::State::status=/dev/null \
		--simulate --no-install-recommends install dnf rpm | awk '/^Inst / {print $2}')
	[ "${#packages[@]}" -gt 0 ] || fail "APT does not offer dnf; check the network connection and the APT sources"
	extract_packages "$work/platforms/dnf" "${packages[@]}"
	rm -rf "$work"/platforms/dnf/usr/share/{doc,locale,man}
	extract_packages "$work/programs" qemu-user-static umoci
	mv "$work"/programs/usr/bin/{qemu-aarch64-static,umoci} "$work/platforms"
	mv "$work/platforms" "$dir/platforms"
}

mkdir -p "$dir"
if [ "${1:-}" = platforms ]; then
	[ -d "$dir/platforms" ] || extract_platform_tools
	exit
fi
if ! { is_usable promtool && is_usable prometheus; } && ! { is_usable "$dir/promtool" && is_usable "$dir/prometheus"; }; then
	extract_packages "$work/prometheus" prometheus
	for tool in promtool prometheus; do
		is_usable "$work/prometheus/usr/bin/$tool" ||
			fail "the downloaded $tool does not run on this machine; add promtool and prometheus 2.42 or later to PATH"
		mv "$work/prometheus/usr/bin/$tool" "$dir/$tool"
	done
fi
if ! is_usable jq && ! is_usable "$dir/jq"; then
	extract_packages "$dir/jq-files" jq libjq1 libonig5
	cat >"$dir/jq" <<-'END'
		#!/bin/sh
		LD_LIBRARY_PATH=$(echo "$0"-files/usr/lib/*-linux-*) exec "$0-files/usr/bin/jq" "$@"
	END
	chmod +x "$dir/jq"
fi
if [ ! -d "$dir/node" ]; then
	extract_packages "$work/node" containerd runc containernetworking-plugins nftables libnftables1 libnftnl11 busybox-static
	mv "$work/node" "$dir/node"
fi
if [ ! -d "$dir/iptables" ]; then
	extract_packages "$work/iptables" iptables ipset libipset13 libmnl0 libnftnl11 libxtables12
	mv "$work/iptables" "$dir/iptables"
fi
if [ ! -d "$dir/registry" ]; then
	update_package_lists || true
	extract_with_libraries registry docker-registry skopeo
fi
if [ ! -d "$dir/swtpm" ]; then
	update_package_lists || true
	extract_with_libraries swtpm swtpm swtpm-libs
fi
if [ ! -d "$dir/ssh" ]; then
	extract_packages "$work/ssh" openssh-{client,server,sftp-server} sudo libbsd0 libedit2 libnsl2 libwrap0
	mv "$work/ssh" "$dir/ssh"
fi
if [ ! -d "$dir/ansible" ]; then
	echo "tools: downloading ansible-core"
	# The test machines have only Debian's Python.
	python3 -m pip --python /usr/bin/python3 install --quiet --disable-pip-version-check --root-user-action=ignore \
		--only-binary=:all: --target "$work/ansible" ansible-core==2.19.3 \
		cryptography==51.0.1 ||
		fail "the download failed; install Debian's python3-pip and check the network connection"
	mv "$work/ansible" "$dir/ansible"
fi
if [ ! -d "$dir/postgresql" ] || [ ! -d "$dir/mariadb" ] || [ ! -d "$dir/sqlite" ]; then
	update_package_lists || true
	version=$(apt-cache "${apt_options[@]}" depends postgresql | grep -oP 'postgresql-\K[0-9]+$') ||
		fail "APT does not offer PostgreSQL; check the network connection and the APT sources"
	extract_with_libraries postgresql "postgresql-$version" "postgresql-client-$version"
	extract_with_libraries mariadb mariadb-server-core mariadb-client-core
	extract_with_libraries sqlite sqlite3
fi
