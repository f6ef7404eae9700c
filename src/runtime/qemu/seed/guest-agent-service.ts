/**
 * Starts Blixard's agent in a guest with cloud-init: a shell script that runs early at every boot, and installs nothing.
 * The agent reports that the guest is ready after cloud-init has applied the user data.
 */
import { quoteWordsForShell } from "#base/shell-words.ts";
import { agentHooksScript } from "./agent-hooks.ts";
import { agentProgram } from "./agent-program.ts";

interface OwnName {
  readonly hostname: string;
  readonly address: string;
  /** It is empty outside private networks. */
  readonly domain: string;
}

export interface AgentService {
  /** The agent listens on the OTLP ports, and programs learn of them. */
  readonly hasTelemetry: boolean;
  /** The boot waits for them, so that services and user data find them. */
  readonly hasSecrets?: boolean;
}

export function agentServiceScript(
  { hasTelemetry, hasSecrets = false }: AgentService,
  { hostname, address, domain }: OwnName,
): string {
  const naming = `${OWN_NAME}\nname_self() { write_own_name ${quoteWordsForShell([hostname, address, domain])}; }`;
  return `# Blixard's agent: reports that the guest is ready, runs commands, serves ssh and relays telemetry, without a network.
state=/run/blixard telemetry=${hasTelemetry ? "4317,4318" : ""}
${PREPARE}
base64 -d >$state/bin/blixard-agent <<'END'
${agentProgram.replace(/.{76}/g, "$&\n").trimEnd()}
END
cat >$state/hooks <<'END'
${naming}
${HOOKS}${agentHooksScript}END
${naming}
${START}
${hasSecrets ? "until [ -e $state/has-secrets ]; do sleep 0.1; done" : ""}
`;
}

const PREPARE = String.raw`modprobe -a qemu_fw_cfg virtio_console 2>/dev/null
[ ! -e $state/hooks ] || exit 0
# /run may forbid to start programs.
mkdir -p $state/bin && mount -t tmpfs -o mode=700,size=256k blixard $state/bin`;

/** User data may choose another name. With `manage_etc_hosts`, cloud-init gives the name the address 127.0.1.1. */
const OWN_NAME = String.raw`write_own_name() {
	IFS=. read -r short rest </proc/sys/kernel/hostname
	[ "$short" != localhost ] || return 0
	[ -e /etc/hosts ] || (umask 022 && echo '127.0.0.1 localhost' >/etc/hosts)
	full=$(sed -nE "s/^[0-9.]+\s+($short\.\S+)\s+$short(\s.*)?$/\1/p" /etc/hosts | tail -n 1)
	# A restored VM may be in another network.
	case $full in '' | *.internal) full=$short ;; esac
	case $1 in "$short".*) full=$1 ;; esac
	[ -z "$rest" ] || full=$short.$rest
	$state/bin/blixard-agent name /etc/hosts "$full" "$2" "$3" &&
		sed -i -E "1!{/^127\.0\.1\.1\s(.*\s)?$short(\s|$)/d}" /etc/hosts
}`;

const START = String.raw`chmod 700 $state/bin/blixard-agent
name_self
echo $PPID >$state/cloud-init.pid
variables=
[ -z "$telemetry" ] || variables="OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318 OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf"
[ -z "$telemetry" ] || [ ! -e /sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard/with-frequent-metrics ] ||
	variables="$variables OTEL_METRIC_EXPORT_INTERVAL=10000"
set -- $state/bin/blixard-agent serve state=$state telemetry=$telemetry
[ ! -e /sys/fs/cgroup/cgroup.controllers ] || set -- "$@" groups=/sys/fs/cgroup
! systemctl show-environment 2>/dev/null | grep -qE '^OTEL_EXPORTER_OTLP_(ENDPOINT|PROTOCOL)=' || variables=
echo "$variables" >$state/variables
# shellcheck disable=SC2086 # Each word is a variable.
printf '%s\000' root '' $variables >$state/defaults
if [ -d /run/systemd/system ]; then
	read -r traceparent 2>/dev/null </sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard/traceparent/raw
	# Only variables that are set in this way can be removed again. Those of a unit come first.
	# shellcheck disable=SC2086 # Each word is a variable.
	[ -z "$variables" ] || systemctl set-environment $variables
	[ -z "$traceparent" ] || systemctl set-environment "TRACEPARENT=$traceparent"
	# It starts before the services and ends after them, so it relays all of their telemetry. In the root slice, it goes
	# on while the others are frozen for a template.
	systemd-run --quiet --no-block --unit=blixard-agent --slice=-.slice --description='Agent of Blixard' \
		--property=DefaultDependencies=no --property=Restart=on-failure "$@" renewal=hold
else
	setsid "$@" </dev/null >/dev/null 2>&1 &
fi`;

const HOOKS = String.raw`state=/run/blixard
has_systemd() { [ -d /run/systemd/system ]; }

# await_units UNIT...: returns when those that are starting have started
await_units() {
	systemd-run --quiet --service-type=oneshot --property=After="$*" true
}

# The first user who may log in with a key. Commands run as this user too.
find_user() {
	user=root
	while IFS=: read -r name _ uid _ _ home _; do
		[ "$uid" -ge 1000 ] && [ "$uid" -lt 60000 ] && [ -s "$home/.ssh/authorized_keys" ] && user=$name && break
	done </etc/passwd
}

await_users() {
	if has_systemd; then
		# cloud-init 24.3 has renamed the first service.
		await_units cloud-init.service cloud-init-network.service systemd-user-sessions.service
	else
		# cloud-init starts the agent before it creates the users, and ends after that.
		while [ -d "/proc/$(cat $state/cloud-init.pid)" ]; do sleep 1; done
	fi
	find_user
	# shellcheck disable=SC2046 # Each word is a variable.
	printf '%s\000' "$user" '' $(cat $state/variables) >$state/defaults.$$ && mv $state/defaults.$$ $state/defaults
}

# when PROPERTY [UNIT]: a time stamp of systemd, in seconds since the kernel started
when() {
	time=$(systemctl show --value --property "$@" 2>/dev/null)
	printf %07d "$((time + 0))" | sed 's/......$/.&/'
}

await_boot() {
	await_users
	# cloud-init may have written the name and the file since the agent started.
	name_self
	: >$state/named
	if has_systemd; then
		await_units cloud-final.service
	else
		until [ -e /var/lib/cloud/instance/boot-finished ]; do sleep 1; done
	fi
	marks="init=$(when UserspaceTimestampMonotonic) modules=$(when ActiveEnterTimestampMonotonic sysinit.target)"
	marks="$marks network=$(when ActiveEnterTimestampMonotonic network.target)"
}

# Otherwise, a service that restarts weeks later would join the trace of the boot.
announced() { ! has_systemd || systemctl unset-environment TRACEPARENT; }
run_script() (export_variables && exec /bin/sh -c "$1")
power_off() { systemctl poweroff 2>/dev/null || poweroff; }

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
	) &
}

# Alpine's package with support for PAM has a program of its own, which its service prefers.
find_sshd() { sshd=$(command -v sshd.pam || command -v sshd); }

await_host_keys() {
	until ls /etc/ssh/ssh_host_*_key.pub >/dev/null 2>&1; do sleep 1; done
}

await_ssh() {
	find_sshd && await_users && await_host_keys || return
	until [ -e $state/named ]; do sleep 1; done
}

describe_ssh() {
	find_sshd && await_host_keys || return
	find_user
	printf 'user=%s' "$user"
	for file in /etc/ssh/ssh_host_*_key.pub; do
		read -r type key _ <"$file" && printf ' %s=%s' "$type" "$key"
	done
}

serve_ssh() {
	find_sshd && { [ -d /run/sshd ] || mkdir -m 755 /run/sshd; }
	# sshd looks up a name several times. The name servers may be those of the machine's former network.
	RES_OPTIONS='timeout:1 attempts:1' exec "$sshd" -i 2>/dev/null
}
`;
