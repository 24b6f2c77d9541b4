# Functions that let several kubelets share the host's kernel.

# The kubelet overwrites these host-wide sysctls unless they have the values it expects, so mask
# them with files that contain those values.
mask_sysctls() {
	mkdir -p /run/sysctl
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		file=/run/sysctl/${setting//[\/=]/.}
		echo "${setting#*=}" > "$file"
		mount -n --bind "$file" "/proc/sys/${setting%=*}"
	done
}

# create_cgroups NAME WEIGHT creates a cgroup with WEIGHT times the default CPU weight in each
# hierarchy, and sets the array "hierarchies".
create_cgroups() {
	local name=$1 weight=$2
	hierarchies=(/sys/fs/cgroup/*/)
	[ ! -f /sys/fs/cgroup/cgroup.procs ] || hierarchies=(/sys/fs/cgroup/)
	for h in "${hierarchies[@]}"; do
		mkdir -p "$h$name"
		for f in cpuset.cpus cpuset.mems; do [ ! -f "$h$f" ] || cat "$h$f" > "$h$name/$f"; done
		[ ! -f "$h$name/cpu.shares" ] || echo $((weight * 1024)) > "$h$name/cpu.shares"
		[ ! -f "$h$name/cpu.weight" ] || echo $((weight * 100)) > "$h$name/cpu.weight"
	done
}
