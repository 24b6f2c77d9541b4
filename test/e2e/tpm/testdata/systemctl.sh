#!/bin/sh
# Replaces systemd on a machine. Only a restart has an effect.
[ "$1" = restart ] || exit 0
if [ -e /run/provider.pid ]; then
	kill "$(cat /run/provider.pid)"
fi
# The lock makes the new provider wait for the previous one.
flock /run/provider.lock true
setsid flock --no-fork /run/provider.lock setpriv --reuid openbao-kms --regid openbao-kms --init-groups \
	bao-kms-provider serve </dev/null >>/run/provider.log 2>&1 &
echo $! >/run/provider.pid
