/**
 * Starts Blixard's agent in a guest with cloud-init: a shell script that runs at every boot and installs nothing. The
 * agent reports after cloud-init has applied the user data.
 */
import { renewProgram } from "./renew-program.ts";

/** @param agent the agent's own script, `images/demo/agent` */
export function agentServiceScript(agent: string): string {
  return `# Blixard: reports that the guest is ready, how it booted and how much memory it has, and shuts it down on request.
modprobe qemu_fw_cfg 2>/dev/null
mkdir -p /run/blixard
cat >/run/blixard/agent <<'END'
${FUNCTIONS}
${agent}
END
${START}
`;
}

const FUNCTIONS = String.raw`# when PROPERTY [UNIT]: a time stamp of systemd, in seconds since the kernel started
when() {
	time=$(systemctl show --value --property="$@" 2>/dev/null)
	printf %07d "$((time + 0))" | sed 's/......$/.&/'
}
mark_init=$(when UserspaceTimestampMonotonic)
mark_modules=$(when ActiveEnterTimestampMonotonic sysinit.target)
mark_network=$(when ActiveEnterTimestampMonotonic network.target)
announced() { :; }
run_check() { sh -c "$1"; }
power_off() { systemctl poweroff 2>/dev/null || poweroff; }

# Templates need a guest with systemd, whose programs are all in control groups. /run may forbid to start programs.
own_group= interface= renewal=hold
if [ -d /run/systemd/system ] && mkdir -p /run/blixard/bin && mount -t tmpfs -o mode=700,size=64k renew /run/blixard/bin; then
	echo ${renewProgram} | base64 -d >/run/blixard/bin/renew
	chmod 700 /run/blixard/bin/renew
	PATH=$PATH:/run/blixard/bin
	own_group=blixard.slice
	run_check() { systemd-run --quiet --scope sh -c "$1"; }
fi
for device in /sys/class/net/*/device; do
	[ -e "$device" ] || continue
	interface=$(basename "$(dirname "$device")")
	break
done
# All other programs are frozen meanwhile, also systemd.
become_another() {
	read -r name </proc/sys/kernel/hostname
	read -r old </etc/hostname && echo "$name" >/etc/hostname
	[ -n "$old" ] && sed -i "s/\([[:space:]]\)$old\([[:space:]]\|$\)/\1$name\2/g" /etc/hosts
	command -v ssh-keygen >/dev/null || return
	rm -f /etc/ssh/ssh_host_*
	ssh-keygen -q -t ed25519 -N '' -C "root@$name" -f /etc/ssh/ssh_host_ed25519_key
	(
		until ! grep -q 1 /sys/fs/cgroup/system.slice/cgroup.freeze; do sleep 0.1; done
		systemctl try-restart ssh.service sshd.service
	) >/dev/null 2>&1 3>&- &
}
`;

const START = String.raw`if [ -d /run/systemd/system ]; then
	systemd-run --quiet --no-block --unit=blixard-agent --slice=blixard.slice --description='Agent of Blixard' \
		--property=After=cloud-final.service --property=Restart=on-failure \
		/bin/sh /run/blixard/agent
else
	done=/var/lib/cloud/instance/boot-finished
	setsid sh -c "until [ -e $done ]; do sleep 1; done; exec sh /run/blixard/agent" </dev/null >/dev/null 2>&1 &
fi`;
