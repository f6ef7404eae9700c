/** Tracks the progress of one guest's disk copy. A file keeps it for the next daemon and for the VM's next start. */
import { statSync } from "node:fs";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { succeeds } from "#base/waiting.ts";
import { volumeDisksOf } from "../rules/vm-volumes.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import type { CopyAtRest } from "#runtime/runtime.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { pathOfDisk, requireVolume, stagedName } from "./volume-files.ts";
import { exists } from "./vm-disks.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";

const stateSchema = z.object({
  instanceId: z.string(),
  epoch: z.int(),
  /** `detached`: it is complete, the guest is halted, and jobs may be missing. */
  phase: z.enum(["copying", "complete", "detached"]),
  /** The guest has just booted, and its writes wait. With other disks than the copy has, they wait until it has ended. */
  start: z.optional(z.enum(["same_disks", "other_disks"])),
  /** This copy gets every write, too. Once it is complete, the store may make it the copy at any time. */
  next: z.optional(z.object({ epoch: z.int(), isComplete: z.boolean() })),
});
export type MirrorState = Omit<z.output<typeof stateSchema>, "instanceId">;

export interface MirrorStateFile {
  /** Undefined: this guest has no copy. */
  read(): Promise<MirrorState | undefined>;
  write(next: MirrorState | undefined): Promise<void>;
  /** Nothing comes between reading and writing. It has no effect if the guest has no copy. */
  change(plan: (known: MirrorState) => Partial<MirrorState>): Promise<void>;
}

const STATE_FILE = "mirror.json";

/** The file is not durable: it describes a QEMU that runs. */
export function openMirrorState(directory: VmDirectory, instanceId: string): MirrorStateFile {
  const path = join(directory.root, STATE_FILE);
  let known: Promise<MirrorState | undefined> | undefined;
  const load = async (): Promise<MirrorState | undefined> => {
    const found = matchJson(stateSchema, await readFile(path, "utf8").catch(ifMissing));
    return found?.instanceId === instanceId ? found : undefined;
  };
  const read = (): Promise<MirrorState | undefined> => known ?? load();
  let last: Promise<unknown> = Promise.resolve();

  function inOrder<T>(work: () => Promise<T>): Promise<T> {
    const result = last.then(work);
    last = succeeds(result);
    return result;
  }

  async function write(next: MirrorState | undefined): Promise<void> {
    const value = next && { ...next, instanceId };
    await (value === undefined ? rm(path, { force: true }) : replaceVolatileFile(path, JSON.stringify(value)));
    known = Promise.resolve(value);
  }

  return {
    read: () => inOrder(read),
    write: (next) => inOrder(() => write(next)),
    change: (plan) =>
      inOrder(async () => {
        const before = await read();
        if (before !== undefined) await write({ ...before, ...plan(before) });
      }),
  };
}

/** Follows what the store has decided about the next copy. One that is incomplete begins again. */
export function settleNext({ next }: MirrorState, epoch: number, nextEpoch: number | undefined): Partial<MirrorState> {
  if (next?.isComplete !== true) return { next: undefined };
  if (next.epoch === epoch) return { epoch, next: undefined };
  return next.epoch === nextEpoch ? {} : { next: undefined };
}

/** A file that cannot be read may say that the guest must not run yet. */
function ifMissing(error: NodeJS.ErrnoException): string {
  if (error.code === "ENOENT") return "";
  throw error;
}

/**
 * Call this before the guest's QEMU starts, when its files are ready. No write of that guest then completes without the
 * copy, whichever daemon lets it run.
 */
export function startWithCopy(
  directory: VmDirectory,
  instanceId: string,
  { epoch, fingerprints }: CopyAtRest,
  disks: readonly { readonly name: string }[],
): Promise<void> {
  const isSame = fingerprintsOf(directory, disks)
    ?.entries()
    .every(([name, now]) => fingerprints.get(name) === now);
  const start = isSame === true ? "same_disks" : "other_disks";
  return openMirrorState(directory, instanceId).write({ epoch, phase: "detached", start });
}

/** Adopts the volumes that have arrived since the last guest. The copy has got them too, so they count as unchanged. */
export async function withStagedVolumes(files: VmFiles, copy: CopyAtRest, spec: VmSpec): Promise<CopyAtRest> {
  const adopted = [];
  for (const disk of volumeDisksOf(spec)) {
    if (await exists(pathOfDisk(files, stagedName(disk.name)))) adopted.push(disk);
    await requireVolume(files, disk);
  }
  return {
    ...copy,
    fingerprints: new Map([...copy.fingerprints, ...(fingerprintsOf(files.directory, adopted) ?? [])]),
  };
}

/**
 * A fingerprint changes when its disk is replaced or written to, also by hand. There are none if a file cannot be inspected.
 * This is synchronous, so that nothing can come between the end of a guest and this look at its files.
 */
export function fingerprintsOf(
  directory: VmDirectory,
  disks: readonly { readonly name: string }[],
): CopyAtRest["fingerprints"] | undefined {
  try {
    const entries = disks.map(({ name }) => {
      const { ino, size, mtimeNs } = statSync(pathOfDisk({ directory }, name), { bigint: true });
      return [name, `${ino} ${size} ${mtimeNs}`] as const;
    });
    return new Map(entries);
  } catch {
    return undefined;
  }
}
