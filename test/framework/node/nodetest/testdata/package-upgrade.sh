# An upgrade restarts the provider only if a new process can log in.
main_pid() { systemctl show --property MainPID --value bao-kms-provider; }
key=/etc/openbao-kms/client-key.pem
original_pid=$(main_pid)

mv $key $key.saved
dpkg -i /install/release/bao-kms-provider_*.deb
if [ "$(main_pid)" != "$original_pid" ]; then
	echo "the upgrade restarted a provider whose credential is missing"
	exit 1
fi

mv $key.saved $key
dpkg -i /install/release/bao-kms-provider_*.deb
if [ "$(main_pid)" = "$original_pid" ]; then
	echo "the upgrade did not restart a working provider"
	exit 1
fi
