# Existing directories keep their owners and modes across installation, service starts and boots.
directories=(/etc/openbao-kms /etc/kubernetes/openbao-kms /var/lib/openbao-kms{,/state} /run/openbao-kms)
describe() { stat -c '%n %a %u:%g' "${directories[@]}"; }
assert_unchanged() { diff -u --label before --label "after $1" <(echo "$before") <(describe); }

# Without a configuration the provider exits immediately, which can fail the start job. Only the
# unit's directory handling matters here, so the service runs a placeholder.
mkdir -p /etc/systemd/system/bao-kms-provider.service.d
printf '[Service]\nExecStart=\nExecStart=sleep infinity\n' > /etc/systemd/system/bao-kms-provider.service.d/placeholder.conf

start_and_stop() {
	systemctl start bao-kms-provider
	systemctl stop bao-kms-provider
}

groupadd --system openbao-kms-socket
useradd --system --user-group --groups openbao-kms-socket openbao-kms
for owner in openbao-kms 65532; do # the users of a service and of a static pod
	install -d -m 0750 -g $owner /etc/openbao-kms
	install -d -m 0755 /etc/kubernetes/openbao-kms
	install -d -m 0750 -o $owner -g $owner /var/lib/openbao-kms{,/state}
	install -d -m 2750 -o $owner -g openbao-kms-socket /run/openbao-kms
	before=$(describe)

	dpkg -i /install/release/bao-kms-provider_*.deb
	assert_unchanged "the installation"
	start_and_stop
	assert_unchanged "a service start"

	rm -r /run/openbao-kms
	systemd-tmpfiles --create --boot "${directories[@]/#/--prefix=}"
	assert_unchanged "a simulated boot"

	rm -r /run/openbao-kms
	start_and_stop
	assert_unchanged "a service start without the socket directory"

	dpkg --purge bao-kms-provider
	rm -rf "${directories[@]}" /etc/tmpfiles.d/openbao-kms.conf
done
