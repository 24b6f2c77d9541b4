# Runs one scenario in the directory of an extracted bundle, as PID 1 of a private mount and PID
# namespace. Only systemctl is simulated: it starts the real provider as the service's user.
set -euxo pipefail
[ $$ = 1 ]
cp "$EXISTING" existing.yaml
mount -t tmpfs -o mode=0755 tmpfs /run
mkdir -m 0755 /run/bin /run/etc
install "$PROVIDER" /run/bin/bao-kms-provider
cp -a /etc/{passwd,group,hosts,nsswitch.conf,pam.d,security} /run/etc
mount --bind /run/etc /etc
mount -t tmpfs -o mode=0755 tmpfs /var/lib
export PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin
cat >/run/bin/systemctl <<'END'
#!/bin/sh
[ "$1" = restart ] || exit 0
echo "$2" >>/run/restarts
[ ! -e /run/provider.pid ] || kill "$(cat /run/provider.pid)"
flock /run/provider.lock true # waits for the previous process to exit
flock --no-fork /run/provider.lock setpriv --reuid openbao-kms --regid openbao-kms --init-groups \
	bao-kms-provider serve >/run/provider.log 2>&1 &
echo $! >/run/provider.pid
END
chmod +x /run/bin/systemctl

active=/etc/kubernetes/openbao-kms/encryption-config.yaml
drop_in=/etc/rancher/$PLATFORM/config.yaml.d/openbao-kms.yaml
server=/var/lib/rancher/$PLATFORM/server

# assert_installs STAGE FILE
assert_installs() {
	sh install.sh "$1"
	cmp "$2" $active
	cmp rancher-apiserver.yaml "$drop_in"
	diff <(tar -tf control-plane.tar | sort) <(tar -tf /var/lib/baokms-install/bundle.tar | sort)
	bao-kms-provider probe --socket /run/openbao-kms/kms.sock
}

# assert_rejects STAGE verifies that the script fails without changing the API server's files.
assert_rejects() {
	local before
	before=$(cat $active "$drop_in" || true)
	if sh install.sh "$1"; then exit 1; fi
	[ "$(cat $active "$drop_in" || true)" = "$before" ]
}

new_server() {
	cp ca.pem valid-ca.pem
	cp client-ca.pem ca.pem
	assert_rejects first-boot
	cp valid-ca.pem ca.pem
	assert_installs first-boot encryption-config-final.yaml
	mkdir -p "$server/tls"
	assert_installs first-boot encryption-config-final.yaml

	# The script repairs a provider that cannot connect to OpenBao.
	cp client-ca.pem /etc/openbao-kms/ca.pem
	systemctl restart bao-kms-provider
	timeout 120 sh -c 'until [ -S /run/openbao-kms/kms.sock ]; do sleep 0.1; done'
	rm /run/restarts
	assert_installs final encryption-config-final.yaml
}

unencrypted_server() {
	mkdir -p "$server"/{tls,cred}
	cp existing.yaml "$server/cred/encryption-config.json"
	assert_rejects prepare
	rm "$server/cred/encryption-config.json"
	assert_rejects first-boot
	assert_rejects encrypt
	assert_installs prepare encryption-config-prepare.yaml
	assert_rejects final
	assert_installs encrypt encryption-config.yaml
	assert_installs final encryption-config-final.yaml
	assert_rejects prepare
	assert_installs encrypt encryption-config.yaml
	assert_installs prepare encryption-config-prepare.yaml
}

encrypted_server() {
	mkdir -p "$server"/{tls,cred}
	echo "rotated key" >"$server/cred/encryption-config.json"
	assert_rejects prepare
	cp existing.yaml "$server/cred/encryption-config.json"
	assert_installs prepare encryption-config-prepare.yaml
}

# The exit code of an unanswered check must not prevent the restart that can resolve it.
unanswered_check() {
	mv /run/bin/bao-kms-provider /run/bin/real-provider
	cat >/run/bin/bao-kms-provider <<'END'
#!/bin/sh
[ "$1" = doctor ] || exec /run/bin/real-provider "$@"
/run/bin/real-provider "$@" && exit 6
END
	chmod 0755 /run/bin/bao-kms-provider
	assert_installs first-boot encryption-config-final.yaml
}

"$1"
[ "$(cat /run/restarts)" = bao-kms-provider ]
echo passed
