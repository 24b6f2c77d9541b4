# The installer repairs a provider that works now but not after a reboot, or it names the remedy.
set -x

systemctl disable bao-kms-provider
bao-kms-manager install
[ "$(systemctl is-enabled bao-kms-provider)" = enabled ]

key=/etc/openbao-kms/client-key.pem
truncate --size 0 $key
if bao-kms-manager install 2> error; then exit 1; fi
grep "differ from the bundle: $key\. " error
mv $key damaged-key.pem
bao-kms-manager install
[ -s $key ]
