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

# A restart does not depend on a failed decryption. curl sends a gRPC request with an unknown key_id.
original_pid=$(main_pid)
doctor() { runuser -u openbao-kms -- bao-kms-provider doctor; }
until doctor; do sleep 1; done
printf '\0\0\0\0\x09\x0a\x01x\x12\x01x\x1a\x01x' | curl -sS --http2-prior-knowledge --data-binary @- \
	--header 'Content-Type: application/grpc' --unix-socket /run/openbao-kms/kms.sock http://localhost/v2.KeyManagementService/Decrypt
if doctor; then
	echo "doctor does not report the failed decryption"
	exit 1
fi
dpkg -i /install/release/bao-kms-provider_*.deb
if [ "$(main_pid)" = "$original_pid" ]; then
	echo "a failed decryption prevented the restart"
	exit 1
fi
