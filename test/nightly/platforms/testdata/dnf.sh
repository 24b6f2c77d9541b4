# Installs dnf and rpm from dnf.tar, without replacing a file of the machine.
tar -xf dnf.tar -C / --skip-old-files --keep-directory-symlink
ldconfig
mkdir -p /etc/dnf/vars
echo 12 > /etc/dnf/vars/releasever
printf '%s\n' '[main]' 'assumeyes=True' > /etc/dnf/dnf.conf

# rpm does not know the machine's Debian packages. An empty package records those that the provider
# requires.
cat > systemd.spec <<'SPEC'
Name: systemd
Version: 252
Release: 1
Summary: The machine's systemd and shell
License: LGPL-2.1-or-later
BuildArch: noarch
Provides: /bin/sh
%description
%files
SPEC
rpmbuild --quiet -bb --define "_topdir $PWD/rpmbuild" systemd.spec
dnf install rpmbuild/RPMS/noarch/systemd-*.rpm
