/** Stores the baseline of a disk set (`ports.ts`). It counts only for the files that the set had when it was written. */
import { open, readFile, rm } from "node:fs/promises";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { unlessMissing } from "#base/system-error.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";
import type { Baseline, DiskRanges, NewBaseline } from "../ports.ts";
import { type FileIdentity, identifyFile, isSameFile } from "./check-copy.ts";
import { readLog } from "./log-file.ts";
import { diskFileName } from "./vm-disks.ts";

const baselineSchema = z.object({
  epoch: z.int(),
  instanceId: z.optional(z.string()),
  disks: z.array(
    z.object({ name: z.string(), sizeBytes: z.optional(z.number()), inode: z.string(), birthNs: z.string() }),
  ),
});

export async function writeBaseline(directory: VmDirectory, baseline: NewBaseline): Promise<void> {
  const disks = await Promise.all(
    baseline.disks.map(async (disk) => ({ ...disk, ...(await identify(directory, disk.name)) })),
  );
  const text = JSON.stringify({ ...baseline, disks });
  if (text !== (await readText(directory))) await replaceDurableFile(directory.baseline, text);
}

export async function readBaseline(directory: VmDirectory): Promise<Baseline | undefined> {
  const stored = matchJson(baselineSchema, (await readText(directory)) ?? "");
  if (stored === undefined) return undefined;
  const { epoch, instanceId } = stored;
  await using log = await unlessMissing(open(directory.activityLog));
  const suspects: DiskRanges[] = [];
  for (const [index, disk] of stored.disks.entries()) {
    const present = await unlessMissing(identify(directory, disk.name));
    if (present === undefined || !isSameFile(disk, present)) continue;
    const ranges = instanceId === undefined ? [] : log && (await readLog(log, index, disk.sizeBytes ?? 0));
    if (ranges !== undefined) suspects.push({ disk: disk.name, ranges });
  }
  return { epoch, instanceId, suspects };
}

/** Call this before the disks change in another way than through the guest's log or the copy's sender. */
export async function removeBaseline({ baseline }: VmDirectory): Promise<void> {
  await using file = await unlessMissing(open(baseline, "r+"));
  if (file === undefined) return;
  // An empty one says nothing, so it does no harm if a power cut undoes the removal.
  await file.truncate();
  await file.sync();
  await rm(baseline);
}

/** Does the same for one disk. The others keep their places, which are also those in the log. */
export async function dropFromBaseline(directory: VmDirectory, name: string): Promise<void> {
  const stored = matchJson(baselineSchema, (await readText(directory)) ?? "");
  if (stored === undefined) return;
  const disks = stored.disks.map((disk) => (disk.name === name ? { ...disk, inode: "" } : disk));
  await replaceDurableFile(directory.baseline, JSON.stringify({ ...stored, disks })).catch(() =>
    removeBaseline(directory),
  );
}

function identify(directory: VmDirectory, disk: string): Promise<FileIdentity> {
  return identifyFile(directory, diskFileName(disk));
}

function readText({ baseline }: VmDirectory): Promise<string | undefined> {
  return unlessMissing(readFile(baseline, "utf8"));
}
