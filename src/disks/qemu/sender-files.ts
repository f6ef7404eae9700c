/** The records of a copy on the node of its guest, as files in the VM's directory. */
import { statSync } from "node:fs";
import { readFile, rm } from "node:fs/promises";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { unlessMissing } from "#base/system-error.ts";
import { replaceVolatileFile, replaceVolatileFileSync, syncDirectory } from "#process/durable-file.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";
import type { Fingerprints, SenderFiles } from "../ports.ts";
import { readSnapshotRecord } from "./snapshot-record.ts";
import { pathOfDisk } from "./volume-files.ts";
import { divergenceSchema } from "../protocol/copy-session.ts";
import { readBaseline, removeBaseline, writeBaseline } from "./baseline-file.ts";

const stateSchema = z.object({
  instanceId: z.string(),
  epoch: z.int(),
  phase: z.enum(["copying", "complete", "detached"]),
  start: z.optional(z.enum(["same_disks", "other_disks"])),
  next: z.optional(z.object({ epoch: z.int(), isComplete: z.boolean() })),
});
const changesSchema = z.extend(divergenceSchema, { instanceId: z.string() });
const restSchema = z.object({ instanceId: z.string(), fingerprints: z.array(z.tuple([z.string(), z.string()])) });

export function createSenderFiles(directory: VmDirectory): SenderFiles {
  const { senderState, changes, rest } = directory;
  return {
    // A file that cannot be read is an error, because it may say that the guest must not run yet.
    readState: async () => matchJson(stateSchema, await readText(senderState)),
    writeState: (state) => writeOrRemove(senderState, state),
    readChanges: async () => matchJson(changesSchema, await readText(changes)),
    writeChanges: (record) => writeOrRemove(changes, record),
    readBaseline: () => readBaseline(directory),
    writeBaseline: (baseline) => writeBaseline(directory, baseline),
    removeBaseline: () => removeBaseline(directory),
    async readRest() {
      const found = matchJson(restSchema, await readText(rest));
      return found && { ...found, fingerprints: new Map(found.fingerprints) };
    },
    writeRest({ instanceId, fingerprints }) {
      try {
        replaceVolatileFileSync(rest, JSON.stringify({ instanceId, fingerprints: [...fingerprints] }));
      } catch {
        // Without the record, as on a full disk, the next guest gets a new copy.
      }
    },
    removeRest: () => unlessMissing(rm(rest).then(() => syncDirectory(directory.root))),
    takeFingerprints: (disks) => takeFingerprints(directory, disks),
    readSnapshotRecord: () => readSnapshotRecord(directory),
  };
}

function writeOrRemove(path: string, record: object | undefined): Promise<void> {
  return record === undefined ? rm(path, { force: true }) : replaceVolatileFile(path, JSON.stringify(record));
}

async function readText(path: string): Promise<string> {
  return (await unlessMissing(readFile(path, "utf8"))) ?? "";
}

function takeFingerprints(directory: VmDirectory, disks: Iterable<string>): Fingerprints | undefined {
  try {
    const entries = [...disks].map((name) => {
      const { ino, size, mtimeNs } = statSync(pathOfDisk({ directory }, name), { bigint: true });
      return [name, `${ino} ${size} ${mtimeNs}`] as const;
    });
    return new Map(entries);
  } catch {
    return undefined;
  }
}
