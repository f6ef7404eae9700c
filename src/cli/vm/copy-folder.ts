/**
 * Copies a folder into a guest as one tar stream. scp waits for the guest several times for each file, so a few
 * hundred small files can take minutes.
 *
 * The command stores what comes out of a guest by itself, because tar and scp write through links that are already
 * there.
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

/** Exit code of the guest's part if scp must copy instead: the guest has no tar. */
const USE_SCP = 99;

// The other arguments are options of ssh.
const SEND = String.raw`guest=$1 vm=$2 source=$3 target=$4
shift 4
exec 4>&1
failed=$({ { tar -C "$source" -cf - . || echo yes >&3; } | ssh -T "$@" -- "$vm" "$guest" >&4; } 3>&1)
code=$?
[ $code != ${USE_SCP} ] || exec scp -r "$@" -- "$source" "$target"
[ $code != 0 ] || [ -z "$failed" ] || code=1
exit $code
`;

export function sendFolder(paths: CopyPaths, options: readonly string[]): Successor {
  const name = nameOfCopy(paths.source);
  const guest = [
    `command -v tar >/dev/null || exit ${USE_SCP}`,
    `target=${quotedGuestPath(paths.path)}`,
    `[ ! -d "$target" ] || target=$target/${quoteForShell(name)}`,
    '[ -d "$target" ] || mkdir "$target" || exit',
    'exec tar -C "$target" -xof -',
  ];
  const { vm, source, target } = paths;
  return { program: "sh", args: ["-c", SEND, "sh", guestCommand(guest), vm, source, target, ...options] };
}

/** The user's shell in the guest may not understand these lines, so `sh` runs them. */
export function guestCommand(lines: readonly string[]): string {
  return `exec sh -c ${quoteForShell(lines.join("; "))}`;
}

/** Name of the copy below an existing folder. */
export function nameOfCopy(path: string): string {
  const name = posix.basename(path);
  return ["", "..", "~"].includes(name) ? "." : name;
}

/** A relative path starts in the home folder, where commands in the guest start. */
export function pathInGuest(path: string): string {
  return path.replace(/^~(?:\/+|$)/, "") || ".";
}

export function quotedGuestPath(path: string): string {
  return quoteForShell(pathInGuest(path).replace(/^-/, "./-"));
}
