/**
 * Copies a folder to or from a guest as one tar stream. scp waits for the guest several times for each file, so a few
 * hundred small files can take minutes.
 */
import { posix } from "node:path";
import { quoteForShell } from "#base/shell-words.ts";
import type { Successor } from "../io.ts";

export interface CopyPaths {
  readonly vm: string;
  /** Path in the guest. */
  readonly path: string;
  /** Both paths, as scp takes them. */
  readonly source: string;
  readonly target: string;
}

/** Exit code of the guest's part if scp must copy instead: the guest has no tar, or the source is not a folder. */
const USE_SCP = 99;

// The other arguments are options of ssh.
const BEGIN = String.raw`guest=$1 name=$2 vm=$3 source=$4 target=$5
shift 5
copy_with_scp() { exec scp -r "$@" -- "$source" "$target"; }
exec 4>&1
`;

const SEND = String.raw`${BEGIN}failed=$({ { tar -C "$source" -cf - . || echo yes >&3; } | ssh -T "$@" -- "$vm" "$guest" >&4; } 3>&1)
code=$?
[ $code != ${USE_SCP} ] || copy_with_scp "$@"
[ $code != 0 ] || [ -z "$failed" ] || code=1
exit $code
`;

// The guest may be hostile: as root, tar would create devices of this machine.
const RECEIVE = String.raw`${BEGIN}limited=
if [ "$(id -u)" = 0 ]; then
	limited='setpriv --bounding-set=-mknod'
	$limited true 2>/dev/null || copy_with_scp "$@"
fi
receive() {
	read -r _ || return
	[ ! -d "$target" ] || target=$target/$name
	[ -d "$target" ] || mkdir "$target" || return
	$limited tar -C "$target" -xof - --no-same-permissions
}
connected=$({ { ssh -T "$@" -- "$vm" "$guest" </dev/null; echo $? >&3; } | receive >&4; } 3>&1)
code=$?
[ "$connected" != ${USE_SCP} ] || copy_with_scp "$@"
[ "$connected" = 0 ] || code=$connected
exit $code
`;

export function sendFolder(paths: CopyPaths, options: readonly string[]): Successor {
  const name = nameOfCopy(paths.source);
  const guest = [
    `command -v tar >/dev/null || exit ${USE_SCP}`,
    `target=${guestPath(paths)}`,
    `[ ! -d "$target" ] || target=$target/${quoteForShell(name)}`,
    '[ -d "$target" ] || mkdir "$target" || exit',
    'exec tar -C "$target" -xof -',
  ];
  return runScript(SEND, guest, name, paths, options);
}

export function receiveFolder(paths: CopyPaths, options: readonly string[]): Successor {
  const guest = [
    `source=${guestPath(paths)}`,
    `[ -d "$source" ] && command -v tar >/dev/null || exit ${USE_SCP}`,
    "echo folder",
    'exec tar -C "$source" -cf - .',
  ];
  return runScript(RECEIVE, guest, nameOfCopy(paths.path), paths, options);
}

function runScript(
  script: string,
  guest: readonly string[],
  name: string,
  { vm, source, target }: CopyPaths,
  options: readonly string[],
): Successor {
  // The user's shell in the guest may be any.
  const command = `exec sh -c ${quoteForShell(guest.join("; "))}`;
  return { program: "sh", args: ["-c", script, "sh", command, name, vm, source, target, ...options] };
}

/** Name of the copy below an existing folder. */
export function nameOfCopy(path: string): string {
  const name = posix.basename(path);
  return ["", "..", "~"].includes(name) ? "." : name;
}

/** Relative to the home folder, where the guest's shell starts. */
function guestPath({ path }: CopyPaths): string {
  const relative = path.replace(/^~(?:\/+|$)/, "");
  return quoteForShell(relative === "" ? "." : relative.startsWith("-") ? `./${relative}` : relative);
}
