/** Finds out which programs of a guest accept connections. The kernel lists sockets, and each process shows which it has. */
import type { GuestChannel } from "../../guest-channel.ts";
import { readStart } from "../channel/guest-commands.ts";

/**
 * Prints those of its arguments whose control group has a listening socket. In the tables, 0A is the state of such a TCP
 * socket, and 00010000 the flags of such a Unix socket.
 */
const SCRIPT = String.raw`sockets=$(awk '$4 == "0A" { print "socket:[" $10 "]" } $4 == "00010000" { print "socket:[" $7 "]" }' /proc/net/unix /proc/net/tcp*)
[ -n "$sockets" ] || exit 0
for name; do
	folders=
	while read -r pid; do folders="$folders /proc/$pid/fd"; done <"/sys/fs/cgroup/program-$name/cgroup.procs"
	[ -n "$folders" ] && ls -l $folders | grep -qF "$sockets" && echo "$name"
done`;
const MAXIMUM_ANSWER_BYTES = 4096;

export async function listListening(
  guest: GuestChannel,
  programs: readonly string[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  using command = await guest.run(
    { argv: ["/bin/sh", "-c", SCRIPT, "sh", ...programs], isOutsideContainer: true },
    signal,
  );
  command.stdin.end();
  command.stderr.resume();
  const [answer] = await Promise.all([readStart(command.stdout, MAXIMUM_ANSWER_BYTES), command.exit]);
  return programs.filter((name) => answer.split("\n").includes(name));
}
