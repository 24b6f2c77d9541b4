#!/bin/sh
# Runs after an installation or upgrade. It restarts a running provider but never starts a stopped
# one, because a new installation has no configuration.
set -e
defaults=/usr/lib/tmpfiles.d/openbao-kms.conf
override=/etc/tmpfiles.d/openbao-kms.conf

# Prints the default tmpfiles.d entries, with the actual mode and owner of each directory that
# exists with different ones. IDs are numeric because a static pod's user may have no account.
current_entries() {
	grep '^d ' "$defaults" | while read -r type path mode user group age; do
		attributes="$mode $user $group"
		if [ -d "$path" ] && [ "$(stat -L -c '%04a %U %G' "$path")" != "$attributes" ]; then
			attributes=$(stat -L -c '%04a %u %g' "$path")
		fi
		echo "$type $path $attributes $age"
	done
}

# systemd-tmpfiles resets existing directories, now and at every boot. Its ":" prefix prevents that
# only since systemd 252, and not for /run, which is empty after a boot.
preserve_directories() {
	entries=$(current_entries)
	if [ -e "$override" ] || [ "$entries" = "$(grep '^d ' "$defaults")" ]; then
		return 0
	fi
	mkdir -p "${override%/*}"
	printf '%s\n' "# Owners and modes found when bao-kms-provider was installed." "$entries" >"$override"
	echo "bao-kms-provider: recorded the owners and modes of existing directories in $override"
}

# Prints the provider binary that a unit starts. It prints nothing for a wrapper.
unit_program() {
	program=$(systemctl show --property ExecStart --value "$1" | sed -n 's/^{ path=\([^ ]*\) .*/\1/p')
	if [ "${program##*/}" = bao-kms-provider ]; then
		PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
		command -v "$program" || echo "$program"
	fi
}

# A running provider may be serving with a token or configuration that a new process cannot get.
restart_if_checks_pass() {
	unit=$1 config=$2
	program=$(unit_program "$unit")
	if [ -n "$program" ] && ! [ "$program" -ef /usr/bin/bao-kms-provider ]; then
		printf '%s\n' \
			"bao-kms-provider: $unit was not restarted because it starts $program instead of the package's binary." \
			"Remove that file. If 'systemctl cat $unit' names it, change ExecStart to bao-kms-provider." \
			"Then run: systemctl daemon-reload && systemctl restart $unit" >&2
		return 0
	fi
	user=$(systemctl show --property User --value "$unit")
	# Exit code 6 means that no check failed, but one got no answer.
	if report=$(runuser -u "${user:-root}" -- /usr/bin/bao-kms-provider doctor --startup --config "$config" 2>&1) || [ $? -eq 6 ]; then
		systemctl try-restart "$unit" || true # systemd logs a failure and retries
	else
		printf '%s\n' "$report" \
			"bao-kms-provider: $unit was not restarted because doctor failed, and still runs the previous version." \
			"Resolve the failures above, then run: systemctl restart $unit" >&2
	fi
}

for dir in /usr/local/sbin /usr/local/bin /usr/sbin /opt/bin; do
	copy=$dir/bao-kms-provider
	if [ -e "$copy" ] && ! [ "$copy" -ef /usr/bin/bao-kms-provider ]; then
		echo "bao-kms-provider: $copy is a copy that the package does not upgrade; remove it" >&2
	fi
done

systemd-sysusers openbao-kms.conf
preserve_directories
systemd-tmpfiles --create openbao-kms.conf
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# Each key migration adds a service whose name has the suffix of its configuration directory.
	for dir in /etc/openbao-kms /etc/openbao-kms-[0-9]*; do
		service=bao-kms-provider${dir#/etc/openbao-kms}.service
		if [ -d "$dir" ] && systemctl --quiet is-active "$service"; then
			restart_if_checks_pass "$service" "$dir/config.yaml"
		fi
	done
fi
