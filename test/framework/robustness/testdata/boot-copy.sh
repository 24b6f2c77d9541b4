# Replaces the oracle's files with those of a node, which are on standard input, and starts the providers
# that the node would start. It returns when each has completed its first probes or has had time to do so.
systemctl stop kube-apiserver 'bao-kms-provider*' 2> /dev/null || true
rm -rf /etc/kubernetes /etc/openbao-kms* /var/lib/openbao-kms /run/openbao-kms* /etc/tmpfiles.d/openbao-kms* \
	/etc/systemd/system/{,*.wants/}bao-kms-provider*
tar -x --numeric-owner -C /
for file in /etc/tmpfiles.d/openbao-kms*; do systemd-tmpfiles --create "$file" || true; done
systemctl daemon-reload

shopt -s nullglob
for link in /etc/systemd/system/*.wants/bao-kms-provider*; do
	unit=$(basename "$link" .service)
	systemctl start "$unit" || continue
	number=${unit#bao-kms-provider}
	port=$((8072 - ${number:--1} * 10))
	for _ in $(seq 100); do
		[ "$(systemctl show --value --property SubState "$unit")" = running ] || break
		readiness=$(curl --silent "http://127.0.0.1:$port/ready" || true)
		grep -Eq '^$|"reasons":\["starting"|"healthz":"deep_probe_pending"' <<< "$readiness" || break
		sleep 0.1
	done
done
