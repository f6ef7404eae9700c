/**
 * The steps that `guest/agent/steps.c` carries out, and their encoding. A step is a verb and its words, so no shell ever
 * reads a setting. Pure.
 *
 * `use-root` and `mount-root` choose a root. A `path` is as a program in that root sees it, and may lead through the image's
 * links. All other places are those of the guest itself, which `guest-layout.ts` lists. Steps can be repeated.
 */

export type Step = readonly string[];

type Access = "ro" | "rw";

type MountStep =
  | readonly ["mount-new", path: string, source: string, type: string, flags: string, options: string]
  /** The files of `sender`, or all if that is empty, go to the program's user. For root, they go to the owner of `model`. */
  | readonly ["mount-files", path: string, source: string, access: Access, sender: string, model: string]
  /**
   * A new volume or subpath gets the files of the folder that it hides. With "empty", an empty one does too. With "held",
   * the program only holds the volume for others. A running program must not lose files that it uses.
   */
  | readonly [
      ...["mount-volume", path: string, disk: string, subpath: string, access: Access],
      ...[fills: "new" | "empty" | "held", time: "boot" | "running", failure: string],
    ]
  /**
   * Mounts the lasting data of a `VOLUME`. If the root disk's image has `declared` the path, the data is there. Otherwise,
   * it is in `kept`, which begins with the image's files. With "over-files", it only acts if mounted files hide the path.
   */
  | readonly ["keep-folder", path: string, kept: string, when: "always" | "over-files", ...declared: string[]];

type PlainStep =
  | MountStep
  | readonly ["use-root", root: string]
  /** Takes an earlier root down. The guest creates `mark` if the program gets a new volume. */
  | readonly ["mount-root", root: string, source: string, mark: string]
  | readonly ["mount-bind", path: string, source: string]
  /** The new mount at this path gets the files that it hides. */
  | readonly ["fill-from-image", path: string]
  /** The source hides the file, even if that is a link. Without a source, a missing file is created. */
  | readonly ["share-file", path: string, name: string, source: string]
  /** The mode is octal. Without one, it depends on the user. */
  | readonly ["mount-secret", root: string, source: string, path: string, user: string, mode: string]
  /** Deletes the empty files that were created for earlier mounts, and that this file lists. */
  | readonly ["remove-placeholders", path: string, time: "before-mounts" | "after-mounts"]
  /** Adds the line, unless the list has a user with this number. */
  | readonly ["add-account", path: string, uid: string, line: string]
  /** Replaces the extra hosts in this folder's `hosts`. With "own", it also writes the guest's name there and to `hostname`. */
  | readonly ["write-names", path: string, names: "own" | "extra", ...extraHosts: string[]]
  | readonly ["serve-names", address: string]
  | readonly ["make-folder", path: string, ...octalMode: [] | [string]]
  | readonly ["link", link: string, target: string, ...kind: [] | ["hard"]]
  /** Each word gets a zero byte. */
  | readonly ["write-words", file: string, ...words: string[]]
  | readonly ["write-bytes", file: string, hex: string]
  /** Unpacks the tar archive at this offset of the device. */
  | readonly ["unpack", path: string, device: string, offset: string, times: "now" | "kept"]
  /** Unmounts or deletes the other entries of a folder, except those that exist behind `spared`, if that is not empty. */
  | readonly ["prune", path: string, spared: string, ...kept: string[]]
  /** Grows a file system to the size of its device. For the root disk, a failure is an event. With a text, it has the exit code 3. */
  | readonly ["grow-disk", path: string, device: string, failure: string]
  /** Fails if attaching or detaching the disk at the path would affect the mount at `other`. */
  | readonly [
      ...["forbid-hiding", path: string, disk: string, change: "attach" | "detach"],
      ...[other: string, ifInside: string, ifSame: string],
    ]
  /**
   * Copies a folder of the former root disk to the path, if that is within one of the `declared` paths. Otherwise, the copy
   * goes below `aside`, unless that is empty.
   */
  | readonly ["carry-folder", path: string, from: string, aside: string, ...declared: string[]]
  /** Runs a program of BusyBox. */
  | readonly ["tool", ...words: string[]]
  /** Skips so many steps, or all. */
  | readonly ["unless-exists" | "unless-mounted", path: string, ...count: [] | [string]];

export type RootStep =
  | PlainStep
  /** A failure only leaves a line in the log. */
  | readonly ["try", ...PlainStep]
  /** Among neighbours with this word, a mount waits for those through which its path leads. */
  | readonly ["in-order", ...MountStep];

export function attempt(step: PlainStep): RootStep {
  return ["try", ...step];
}

export function inOrder(step: MountStep): RootStep {
  return ["in-order", ...step];
}

export function unless(verb: "exists" | "mounted", path: string, steps: readonly RootStep[]): readonly RootStep[] {
  return [[`unless-${verb}`, path, String(steps.length)], ...steps];
}

export function writeText(file: string, text: string): PlainStep {
  return ["write-bytes", file, Buffer.from(text).toString("hex")];
}

/** Each step is the number of its words, and these. Each word ends with a zero byte. */
export function encodeSteps(steps: readonly Step[]): Buffer {
  return Buffer.from(steps.flatMap((step) => [step.length, ...step].map((word) => `${word}\0`)).join(""));
}
