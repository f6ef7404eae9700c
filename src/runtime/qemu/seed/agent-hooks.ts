/**
 * The end of the shell script that the agent runs for what differs between guests: `sh hooks NAME ARGUMENT…`.
 * guest/agent/README.md lists the hooks. The script before this part defines `state`, the agent's directory, and these
 * functions. It is plain POSIX sh, so a guest needs neither bash nor Python.
 *
 *   await_boot            returns when the guest has booted, with its marks in `marks`
 *   announced             is called just before the guest is ready
 *   run_script SCRIPT     runs a user's shell command
 *   find_patience         prints the seconds after which the ready command is given up, or 0
 *   run_health_checks     runs those of a container image once
 *   power_off SECONDS     programs have this time to end; it may be empty
 *   become_another        renews what the agent does not
 *   as_root COMMAND…      runs a tool as root, in the file system that programs see
 *   share_secret FILE PATH  lets programs read a file that only root can read so far, and that they will see at PATH
 *   use_secrets           is called when all secrets are there
 *   await_ssh, describe_ssh, serve_ssh
 */
export const agentHooksScript = String.raw`
# gives_up SECONDS: succeeds when that time has passed since the first call with an empty deadline. With 0, it never does.
gives_up() {
	[ "$1" != 0 ] && read -r uptime _ </proc/uptime || return
	uptime=$(echo "$uptime" | cut -d . -f 1)
	[ -n "$deadline" ] || deadline=$((uptime + $1))
	[ "$uptime" -ge "$deadline" ] && echo "unchecked=$uptime" >"$state/unchecked"
}

# await_success NAME PATIENCE COMMAND...: until then, the log shows why it fails. Viewers read the log, so it lacks the command.
await_success() {
	what=$1 seconds=$2 reason= failures=0 deadline=
	shift 2
	until "$@" >"$state/check-output" 2>&1; do
		code=$?
		last=$(tr '\r' '\n' <"$state/check-output" | grep . | tail -n 1 | cut -c 1-1000)
		printf '%s\n' "$code $last" >"$state/check-failure"
		[ "$last" = "$reason" ] || printf '%s\n' "$what fails: $last" >/dev/console
		reason=$last failures=$((failures + 1))
		! gives_up "$seconds" || { echo "$what is given up" >/dev/console; break; }
		# A health check may fail for ever.
		if [ $failures -lt 120 ]; then sleep 1; else sleep 10; fi
	done
	rm -f "$state/check-output" "$state/check-failure"
}

await_ready_command() {
	options=/sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard
	[ ! -e $options/with-health-check ] || await_success "the image's health check" 0 run_health_checks
	[ ! -e $options/ready-command ] || await_success "the ready command" "$(find_patience)" run_script "$(cat $options/ready-command/raw)"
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
		read -r kind 2>/dev/null <"$device/device" && [ "$kind" = 0x0005 ] || continue
		echo 1 >"$(dirname "$device")/remove" && : >"$state/balloon"
	done
}

# The node sends calls of the next two functions, with the values as formats of printf. /run is in memory.
receive_secrets() {
	script=$(cat)
	[ ! -e "$state/has-secrets" ] || return 0
	exec </dev/null >/dev/console 2>&1
	umask 077
	: >"$state/secret-variables" >"$state/secrets.env"
	count=0
	[ -n "$script" ] && eval "$script" && use_secrets && : >"$state/has-secrets"
}

add_secret_variable() { printf "$1" >>"$state/secret-variables" && printf "$2" >>"$state/secrets.env"; }

# The path may be on a disk, so the file is mounted over it.
add_secret_file() {
	count=$((count + 1))
	secret=/run/blixard/secret-$count
	place='umask 022; [ -e "$2" ] || { mkdir -p "$(dirname "$2")" && : >"$2"; }; [ "$1" -ef "$2" ] || mount --bind "$1" "$2"'
	[ -d /run/blixard ] || mkdir -m 755 /run/blixard
	printf "$2" >$root$secret && share_secret $root$secret "$1" && as_root sh -c "$place" sh $secret "$1" && return
	echo "the secret cannot be mounted at $1"
	return 1
}

export_secrets() {
	set -a
	[ ! -e "$state/secrets.env" ] || . "$state/secrets.env"
	set +a
}

case $1 in
await-ready)
	await_boot
	read -r now _ </proc/uptime
	await_ready_command
	announced
	echo "$marks agent=$now" $(cat "$state/unchecked" 2>/dev/null) >"$state/ready"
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
