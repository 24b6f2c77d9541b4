# The service runs the binary that was checked, and no other copy goes unnoticed.
set -x
unit=/etc/systemd/system/bao-kms-provider.service
main_pid() { systemctl show --property MainPID --value bao-kms-provider; }
assert_runs() { [ "$(readlink "/proc/$(main_pid)/exe")" = "$1" ]; }
assert_unchanged() { "$1" install --output json | grep '"changed": *false'; }
assert_refused() {
	if "$1" install 2> error; then exit 1; fi
	grep -F "$2" error
}
# Appended bytes make a working binary that differs from the release.
install_other_version() {
	cp bao-kms-provider other-version
	echo other >> other-version
	install other-version "$1"
}
install_packages() { dpkg -i release/bao-kms-*.deb 2>&1 | tee dpkg.log; }

# A service does not run from the directory of a download.
if ./bao-kms-manager install workload-a/control-plane.tar 2> error; then exit 1; fi
grep /opt/bin error

# With a read-only /usr, the binaries are in a directory that neither sudo nor systemd searches.
mount --bind -o ro /usr /usr
cat release/bao-kms-*-linux-*.tar.gz | tar -xzi -C /opt
/opt/bin/bao-kms-manager install workload-a/control-plane.tar
assert_runs /opt/bin/bao-kms-provider
echo '# a local edit' >> $unit
assert_unchanged /opt/bin/bao-kms-manager
umount --lazy /usr

# The installer restarts a process whose binary was replaced.
install_other_version /opt/bin/bao-kms-provider
/opt/bin/bao-kms-manager install
assert_runs /opt/bin/bao-kms-provider
assert_unchanged /opt/bin/bao-kms-manager

# The packages and the installer name the archive's files, and do not restart the old binary.
pid=$(main_pid)
install_packages
grep 'not restarted.*/opt/bin/bao-kms-provider' dpkg.log
grep /opt/bin/kubectl-baokms dpkg.log
assert_refused /usr/bin/bao-kms-manager /opt/bin/bao-kms-provider
[ "$(main_pid)" = "$pid" ]

rm /opt/bin/*
bao-kms-manager install
assert_runs /usr/bin/bao-kms-provider
grep 'a local edit' $unit

# /usr/local/bin precedes /usr/bin for systemd.
pid=$(main_pid)
install_other_version /usr/local/bin/bao-kms-provider
install_packages
grep 'not restarted.*/usr/local/bin/bao-kms-provider' dpkg.log
assert_refused bao-kms-manager /usr/local/bin/bao-kms-provider
[ "$(main_pid)" = "$pid" ]

# A drop-in file can name any other place.
mkdir /opt/custom $unit.d
mv /usr/local/bin/bao-kms-provider /opt/custom
printf '[Service]\nExecStart=\nExecStart=/opt/custom/bao-kms-provider serve\n' > $unit.d/custom.conf
install_packages
grep 'not restarted.*/opt/custom/bao-kms-provider' dpkg.log
assert_refused bao-kms-manager /opt/custom/bao-kms-provider
[ "$(main_pid)" = "$pid" ]

rm -r $unit.d
install_packages
if grep '^bao-kms-' dpkg.log; then exit 1; fi
[ "$(main_pid)" != "$pid" ]
bao-kms-manager install
assert_runs /usr/bin/bao-kms-provider
assert_unchanged bao-kms-manager
