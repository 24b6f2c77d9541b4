# The first process of a machine; see machine_test.go. Nothing outside its namespaces changes.
set -eu
echo "$NAME" >/proc/sys/kernel/hostname

# Prepare the new /run and /dev first, because the old ones may contain the test's files.
root=$DISK/volatile
mkdir -p "$root"
mount -t tmpfs tmpfs "$root"
mkdir -p "$root/dev" "$root/run/bin"
attach() { touch "$root/$2" && mount --bind "$1" "$root/$2"; }
for device in null zero random urandom; do attach /dev/$device dev/$device; done
if [ -n "$TPM" ]; then
	# Like the kernel's device on a distribution without a udev rule for it.
	chown root:root "$TPM"
	chmod 600 "$TPM"
	attach "$TPM" dev/tpmrm0
fi
attach "$PROVIDER" run/bin/bao-kms-provider
attach "$MANAGER" run/bin/bao-kms-manager
install testdata/systemctl.sh "$root/run/bin/systemctl"
chmod 755 "$root/dev" "$root/run" "$root/run/bin"

mount --bind "$DISK/etc" /etc
mount --rbind "$root/dev" /dev
mount --rbind "$root/run" /run
mount --rbind /run/bin /usr/local/bin
mount --bind "$DISK/lib" /var/lib
if [ -e /etc/tmpfiles.d/openbao-kms.conf ]; then
	systemd-tmpfiles --create /etc/tmpfiles.d/openbao-kms.conf
fi
echo booted
exec sleep infinity
