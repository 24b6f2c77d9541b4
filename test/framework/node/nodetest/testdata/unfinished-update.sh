# After an update that fails or is interrupted, the process matches the restored files. update.tar
# moves the provider's metrics from port 8081 to 8071.
PATH=/usr/local/bin:$PATH
set -x
wait_for_port() { timeout 120 sh -c "until curl -fs -o /dev/null http://127.0.0.1:$1/metrics; do sleep 0.2; done"; }
assert_restored() {
	grep :8081 /etc/openbao-kms/config.yaml
	wait_for_port 8081
}

# The updated provider runs, but the installer's probe of it fails.
mkdir failing-probe
cat > failing-probe/runuser <<END
#!/bin/sh
case "\$*" in *probe*) ! grep -q :8071 /etc/openbao-kms/config.yaml || exit 1 ;; esac
exec $(command -v runuser) "\$@"
END
chmod +x failing-probe/runuser
start_update() {
	PATH=$PWD/failing-probe:$PATH "$(type -P bao-kms-manager)" install update.tar "$@" &
	wait_for_port 8071
}

start_update --timeout 30s
if wait $!; then exit 1; fi
assert_restored
bao-kms-manager install

start_update
kill -TERM $!
if wait $!; then exit 1; fi
assert_restored
bao-kms-manager install

start_update
kill -KILL $!
wait $! || true
bao-kms-manager install
assert_restored

bao-kms-manager install --output json | grep '"changed": *false'
