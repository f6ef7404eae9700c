/**
 * The end of the shell script that the agent runs for what differs between guests: `sh hooks NAME ARGUMENT…`.
 * images/agent/README.md lists the hooks. The script before this part defines `state`, the agent's directory, and these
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
# The guest is ready when the user's command succeeds. Until then, the log shows why it fails. Viewers read the log,
# so it does not show the command.
await_ready_command() {
	check=/sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard/ready-command/raw
	[ -e $check ] || return 0
	check=$(cat $check)
	reason=
	until run_script "$check" >"$state/ready-command" 2>&1; do
		last=$(tail -n 1 "$state/ready-command" | cut -c 1-200)
		[ "$last" = "$reason" ] || echo "the ready command fails: $last" >/dev/console
		reason=$last
		sleep 1
	done
	rm "$state/ready-command"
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

case $1 in
await-ready)
	await_boot
	read -r now _ </proc/uptime
	await_ready_command
	announced
	echo "$marks agent=$now" >"$state/ready"
	;;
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
