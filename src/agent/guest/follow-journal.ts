/**
 * Forwards the journal of a guest while it runs. The guest remembers how far it was forwarded, so that the next daemon,
 * or the node that it moves to, goes on from there. After an interruption, a few entries may arrive twice.
 *
 * A journalctl that is behind skips the entries of a new file, such as the first ones of a user (systemd 252.39).
 * So a new one starts at each gap. If it skips them too, they are gone.
 */
import type { GuestChannel } from "#runtime/guest-channel.ts";
import type { GuestInlet } from "#telemetry/guest-port.ts";

/**
 * Its argument, unless that is empty, and each line of its input are cursors. `--cursor-file` would be written only if
 * journalctl ended by itself.
 */
const SCRIPT = `exec 2>/dev/null
file=/run/blixard-journal-cursor
command -v journalctl >/dev/null || exit 127
cursor=\${1:-$(cat $file)}
exec 3<&0
while read -r next; do echo "$next" >$file; done <&3 >/dev/null &
exec journalctl --output=export --follow --boot --no-tail \${cursor:+"--after-cursor=$cursor"}`;
const NOT_FOUND = 127;
const CURSOR = /^[\w=;]{1,300}$/;

/** Resolves when journalctl has ended, with false if the guest has none. @throws as `GuestChannel` */
export async function followJournal(
  guest: Pick<GuestChannel, "run">,
  inlet: Pick<GuestInlet, "forwardJournal">,
  signal: AbortSignal,
  onProgress: () => void,
): Promise<boolean> {
  let lastCursor = "";
  for (;;) {
    using process = await guest.run(
      { argv: ["sh", "-c", SCRIPT, "sh", lastCursor], user: "0", directory: "/" },
      signal,
    );
    const exit = process.exit.catch(() => undefined);
    // Nobody reads stderr. Otherwise, the guest could send there without any limit.
    const confirm = (cursor: string): void => {
      onProgress();
      if (!CURSOR.test(cursor)) return;
      lastCursor = cursor;
      if (!process.stdin.writableNeedDrain) process.stdin.write(`${cursor}\n`);
    };
    if ((await inlet.forwardJournal(process.stdout, confirm, signal)) === "gap") continue;
    const end = await exit;
    return end?.kind !== "exited" || end.code !== NOT_FOUND;
  }
}
