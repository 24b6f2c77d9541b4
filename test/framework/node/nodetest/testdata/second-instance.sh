# retire-versions, package upgrades and package removal address the right service.
main_pid() { systemctl show --property MainPID --value "$1"; }
provider() { runuser -u openbao-kms -- bao-kms-provider "$@"; }
export BAO_KMS_PROVIDER_CONFIG=/etc/openbao-kms-2/config.yaml
set -x

until provider retire-versions --before-version 2 --output json >/tmp/plan.json; do sleep 1; done
hash=$(sed -n 's/.*"stateHash": "\(.*\)".*/\1/p' /tmp/plan.json)
first=$(main_pid bao-kms-provider) second=$(main_pid bao-kms-provider-2)
bao-kms-provider retire-versions --before-version 2 --apply --expected-state-hash "$hash"
[ "$(main_pid bao-kms-provider)" = "$first" ]
[ "$(main_pid bao-kms-provider-2)" != "$second" ]

# Each service is checked with its own configuration, regardless of the variable above.
second=$(main_pid bao-kms-provider-2)
rm /etc/openbao-kms/client-key.pem
dpkg -i /install/release/bao-kms-provider_*.deb
[ "$(main_pid bao-kms-provider)" = "$first" ]
[ "$(main_pid bao-kms-provider-2)" != "$second" ]

systemctl disable --now bao-kms-provider
until provider doctor; do sleep 1; done

dpkg --remove bao-kms-provider
[ "$(main_pid bao-kms-provider-2)" = 0 ]
