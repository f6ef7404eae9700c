/**
 * A suspended guest: its whole state in a file beside its disks. The state matches the disks only until the guest runs
 * again, so call `forgetSuspension` before that.
 */
import { createReadStream } from "node:fs";
import { readFile, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { crc32 } from "node:zlib";
import { BlixardError } from "#base/errors.ts";
import type { SavedGuest } from "#model/image/image.ts";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { saveState, type SaveStateOptions } from "../monitor/state-stream.ts";
import type { LaunchHost } from "../machine/launch-host.ts";
import { readResidentBytes } from "../machine/machine-usage.ts";
import type { QemuMachine } from "../machine/qemu-machine.ts";
import type { VmDirectory } from "../host/vm-directory.ts";
import { hasRoom, withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { cannotBeSuspended } from "#model/secret/vm-secrets.ts";
import { MAXIMUM_DEVICE_BYTES } from "#model/image/template.ts";

export type Suspension = Pick<SavedGuest, "machine" | "bootMs">;
/** Describes the file with the state. Blixard 0.1.0 has recorded no checksum. */
interface MemoryFile {
  readonly sizeBytes: number;
  readonly crc32?: number;
}
type SuspensionRecord = Suspension & MemoryFile;

const READ_BYTES = 2 ** 20;

/** The guest is halted after that. Repeating it has no further effect. @throws BlixardError as `Runtime.suspend` */
export async function suspendGuest(machine: QemuMachine, directory: VmDirectory, host: LaunchHost): Promise<void> {
  const { note, bootMs } = machine;
  const { machine: instance, vmName } = note;
  if (instance.plan.hasSecrets) throw cannotBeSuspended(vmName);
  // It has not run since.
  if ((await readSuspension(directory)) !== undefined) return;
  // An interrupted attempt may have left a part of it.
  await rm(directory.memory, { force: true });
  // Otherwise, it would be halted until the disk is full, which also halts all others, and this would be repeated.
  const bytes = Math.min(note.memoryBytes, readResidentBytes(machine.pid));
  if (!(await hasRoom(directory.root, bytes))) {
    throw new BlixardError("DISK_FULL", `there is not enough space for the memory of VM ${vmName}`, {
      hint: "Delete images or VMs that you no longer need, or enlarge the disk.",
    });
  }
  await machine.halt(() =>
    withStorageErrors(async () => {
      await saveWholeGuest({ machine, directory, host }, { path: directory.memory, isDurable: true }, machine.lifetime);
      const file = await describeMemory(directory.memory, machine.lifetime);
      const suspension: SuspensionRecord = { machine: instance.saved, bootMs, ...file };
      await replaceDurableFile(directory.suspension, JSON.stringify(suspension));
    }),
  );
}

/** The checksum guards against a faulty disk, not against a person. So the fastest one will do. */
async function describeMemory(path: string, signal: AbortSignal): Promise<MemoryFile> {
  const file = { sizeBytes: 0, crc32: 0 };
  const chunks: AsyncIterable<Buffer> = createReadStream(path, { highWaterMark: READ_BYTES, signal });
  for await (const chunk of chunks) {
    file.sizeBytes += chunk.length;
    file.crc32 = crc32(chunk, file.crc32);
  }
  return file;
}

/** QEMU would load damaged pages, and the guest would write them to its disks. Undefined: the file is intact. */
export async function findMemoryDamage(
  path: string,
  recorded: MemoryFile,
  signal: AbortSignal,
): Promise<string | undefined> {
  if ((await unlessMissing(stat(path)))?.size !== recorded.sizeBytes) return "missing or incomplete";
  if (recorded.crc32 === undefined) return undefined;
  return (await describeMemory(path, signal)).crc32 === recorded.crc32 ? undefined : "damaged";
}

/** Writes the state of a halted guest to one file, together with its memory. */
export function saveWholeGuest(
  { machine, directory, host }: { machine: QemuMachine; directory: VmDirectory; host: LaunchHost },
  file: Pick<SaveStateOptions, "path" | "isDurable">,
  signal: AbortSignal,
): Promise<void> {
  return saveState({
    execute: machine.execute,
    directory: directory.guest,
    user: host.confinement.userOf(machine.vmId),
    ...file,
    tools: host.tools,
    maximumBytes: machine.note.memoryBytes + MAXIMUM_DEVICE_BYTES,
    hasMemoryFile: false,
    clock: host.clock,
    signal,
  });
}

/** A guest counts as suspended even if its record cannot be read. */
export async function isSuspended({ suspension }: Pick<VmDirectory, "suspension">): Promise<boolean> {
  return succeeds(stat(suspension));
}

/**
 * Undefined: the guest boots when it starts. A file that cannot be read is an error, because a boot would lose the saved
 * memory. @throws BlixardError SAVED_STATE_UNUSABLE
 */
export async function readSuspension({
  suspension,
}: Pick<VmDirectory, "suspension">): Promise<SuspensionRecord | undefined> {
  try {
    return JSON.parse(await readFile(suspension, "utf8")) as SuspensionRecord;
  } catch (cause) {
    if (systemCodeOf(cause) === "ENOENT") return undefined;
    const message = `the record of the VM's saved memory cannot be read: ${suspension}`;
    throw new BlixardError("SAVED_STATE_UNUSABLE", message, {
      cause,
      hint: "Restore the file from a backup. Or `blixard vm restart NAME` boots the VM without the saved memory.",
    });
  }
}

/** The deletion is durable, because a crash of the host must not bring back old memory over newer disks. */
export async function forgetSuspension(directory: Pick<VmDirectory, "suspension" | "memory">): Promise<void> {
  await unlessMissing(rm(directory.suspension).then(() => syncDirectory(dirname(directory.suspension))));
  await rm(directory.memory, { force: true });
}
