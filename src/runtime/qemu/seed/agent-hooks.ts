/**
 * The end of the shell script that the agent runs for what differs between guests: `sh hooks NAME ARGUMENT…`.
 * guest/agent/README.md lists the hooks. The script before this part defines `state`, the agent's directory, and these
 * functions. It is plain POSIX sh, so a guest needs neither bash nor Python.
 *
 *   await_boot            returns when the guest has booted, with its marks in `marks`
 *   announced             is called just before the guest is ready
 *   run_script SCRIPT     runs a user's shell command
 *   power_off SECONDS     programs have this time to end; it may be empty
 *   become_another        renews what the agent does not
 *   await_ssh, describe_ssh, serve_ssh
 */
export const agentHooksScript = String.raw`
options=/sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard

# Until it succeeds, the log shows why it fails. Viewers read the log, so it lacks the command.
await_ready_command() {
	[ -e $options/ready-command ] || return 0
	script=$(cat $options/ready-command/raw) reason='' failures=0
	until run_script "$script" >"$state/check-output" 2>&1; do
		code=$?
		last=$(tr '\r' '\n' <"$state/check-output" | grep . | tail -n 1 | cut -c 1-1000)
		printf '%s\n' "$code $last" >"$state/check-failure"
		[ "$last" = "$reason" ] || printf '%s\n' "the ready command fails: $last" >/dev/console
		reason=$last failures=$((failures + 1))
		if [ $failures -lt 120 ]; then sleep 1; else sleep 10; fi
	done
	rm -f "$state/check-output" "$state/check-failure"
}

# 0A is the state of a socket that listens.
describe_check() {
	printf '%s\n' "$(cat "$state/check-failure" 2>/dev/null)"
	grep -hs ':0000 0A ' /proc/net/tcp /proc/net/tcp6 | head -n 64
}

# Guests that continue from a template share its memory file, and a balloon would let each of them change it. So the
# template has no balloon, and the kernel must have forgotten the device. Only the saved guest finds it again.
remove_balloon() {
	rm -f "$state/balloon"
	for device in /sys/bus/pci/devices/*/virtio*; do
		read -r kind 2>/dev/null <"$device/device" && [ "$kind" = 0x0005 ] &&
			echo 1 >"$(dirname "$device")/remove" && : >"$state/balloon"
	done
}

# The node sends calls of the next two functions, with the values as formats of printf. /run is in memory.
receive_secrets() {
	script=$(cat)
	[ ! -e "$state/has-secrets" ] || return 0
	exec </dev/null >/dev/console 2>&1
	umask 077
	: >"$state/secret-variables" && : >"$state/secrets.env"
	count=0
	[ -n "$script" ] && eval "$script" && : >"$state/has-secrets"
}

# shellcheck disable=SC2059 # The arguments are formats.
add_secret_variable() { printf "$1" >>"$state/secret-variables" && printf "$2" >>"$state/secrets.env"; }

# The path may be on a disk, so the file is mounted over it.
add_secret_file() {
	count=$((count + 1))
	secret=/run/blixard/secret-$count
	[ -d /run/blixard ] || mkdir -m 755 /run/blixard
	[ -e "$1" ] || (umask 022 && mkdir -p "$(dirname "$1")" && : >"$1")
	# shellcheck disable=SC2059,SC3013 # The argument is a format, and every shell of Linux knows -ef.
	printf "$2" >$secret && { [ $secret -ef "$1" ] || mount --bind $secret "$1"; } && return
	echo "the secret cannot be mounted at $1"
	return 1
}

export_variables() {
	set -a
	eval "$(cat "$state/variables" "$state/secrets.env" 2>/dev/null)"
	set +a
}

case $1 in
await-ready)
	await_boot
	read -r now _ </proc/uptime
	await_ready_command
	announced
	echo "$marks agent=$now" >"$state/ready"
	;;
describe-check) describe_check ;;
receive-secrets) receive_secrets ;;
before-save)
	# The agent does this again. Most of it is done here, while the programs still run.
	sync
	remove_balloon
	;;
after-save) [ ! -e "$state/balloon" ] || echo 1 >/sys/bus/pci/rescan ;;
become-another) become_another ;;
# Programs that it starts may keep writing to the log.
after-renewal) run_script "$2" </dev/null >/dev/console 2>&1 ;;
power-off) power_off "$2" ;;
await-ssh) await_ssh ;;
describe-ssh) describe_ssh ;;
serve-ssh) serve_ssh ;;
*) exit 2 ;;
esac
`;
