#!/bin/bash
# Usage: debian.sh FIRST_RELEASE_DIR NEXT_RELEASE_DIR
#
# Installs, upgrades, removes and purges the packages on an overlay of the host's root file system.
# Run it in an empty directory and in new mount and PID namespaces, so that the host is not modified.
set -euo pipefail
first=$1 next=$2
mount -t tmpfs tmpfs .
cd "$PWD" # enter the new mount
mkdir changes work root
mount -t overlay -o lowerdir=/,upperdir=changes,workdir=work overlay root
mount -t tmpfs tmpfs root/run
mount -t proc proc root/proc
rm -f root/var/lib/man-db/auto-update # skip the slow man page indexing
mkdir root/run/{first,next}
cp "$first"/*.{deb,tar.gz} root/run/first
cp "$next"/*.deb root/run/next
chroot root /bin/bash -euxo pipefail <<'INSIDE'
state=/var/lib/openbao-kms/state config=/etc/openbao-kms/config.yaml
PATH=/sbin:/bin:/usr/sbin:/usr/bin # sudo's secure_path on RHEL

# The packages replace archives in /usr, and name the copies in other places.
for prefix in /usr /usr/local; do cat /run/first/*.tar.gz | tar -xzi -C $prefix; done
dpkg -i /run/first/*.deb 2> /run/warnings
for program in bao-kms-provider bao-kms-manager kubectl-baokms; do
	grep "/usr/local/bin/$program .*remove" /run/warnings
	rm /usr/local/bin/$program
done
kubectl-baokms version
[ "$(stat -c '%u %a' $state)" = '10001 700' ]
[ "$(stat -c '%G %a' /etc/openbao-kms /run/openbao-kms)" = $'openbao-kms 750\nopenbao-kms 750' ]
runuser -u openbao-kms -- bao-kms-provider version
systemd-analyze verify bao-kms-provider.service
echo user-data | tee $state/registry > $config
dpkg -i /run/next/*.deb 2> /run/warnings
if grep ^bao-kms /run/warnings; then exit 1; fi
[ "$(dpkg-query -f '${Version} ' -W bao-kms-provider bao-kms-manager)" = '1.1.0~rc.1 1.1.0~rc.1 ' ]
[ "$(cat $state/registry $config)" = $'user-data\nuser-data' ]
dpkg --remove bao-kms-provider bao-kms-manager
[ -z "$(find /usr/bin -name 'bao-kms-*' -o -name kubectl-baokms)" ]
dpkg --purge bao-kms-provider | grep "$state"
[ "$(cat $state/registry $config)" = $'user-data\nuser-data' ]
[ ! -e /etc/kubernetes/openbao-kms ] # purge removes directories that are empty
INSIDE
