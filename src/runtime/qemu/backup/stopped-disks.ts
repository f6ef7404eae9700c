/** Reads the disks of a VM that has no machine. Nothing may change them until the result is disposed of. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { PartSource } from "#model/backup/archive.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import type { VmDescription } from "#model/vm/vm.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { readLastDescription } from "#disks/qemu/vm-description.ts";
import { diskFileName, diskMissing, diskNameOf, exists, OVERLAY_NAME, readVirtualSize } from "#disks/qemu/vm-disks.ts";
import { serveDisks, type ExportedFiles } from "./storage-daemon.ts";
import type { HeldDisks } from "./held-disks.ts";
import { copyFirmwareVariables, makeScratchFolder } from "./scratch-space.ts";

/** @throws BlixardError DISK_MISSING, VM_STATE_CONFLICT, TOOL_MISSING */
export async function holdStoppedDisks(files: VmFiles, image: MaterializedImage, clock: Clock): Promise<HeldDisks> {
  const { guest, suspension } = files.directory;
  const description = await readLastDescription(files.directory);
  if (description === undefined) {
    throw new BlixardError("DISK_MISSING", "the VM has no disks on its node", {
      hint: "A VM gets its disks when it first starts, and has no data before. Start it once.",
    });
  }
  const found = (await readdir(guest)).flatMap((file) => diskNameOf(file) ?? []).toSorted();
  const names = [...found.filter((name) => name === OVERLAY_NAME), ...found.filter((name) => name !== OVERLAY_NAME)];
  const own = description.spec.disks.filter(({ kind }) => kind === "persistent");
  const expected = [...(image.disk === undefined ? [] : [OVERLAY_NAME]), ...own.map(({ name }) => name)];
  const missing = expected.find((name) => !names.includes(name));
  if (missing !== undefined) throw diskMissing(missing, join(guest, diskFileName(missing)));
  const base = names.includes(OVERLAY_NAME) ? await findBase(files, description, image) : undefined;
  await makeScratchFolder(guest);
  await using opening = new AsyncDisposableStack();
  const server = opening.use(await serveDisks(files, { folder: guest, names, base, isWritable: false }));
  const parts: PartSource[] = [];
  for (const name of names) {
    const sizeBytes = await readVirtualSize(join(guest, diskFileName(name)), "qcow2");
    parts.push({ name, kind: "disk", sizeBytes, from: { kind: "nbd", ...server.addressOf(name) } });
  }
  parts.push(...(await copyFirmwareVariables(guest)));
  // A suspended guest has not written out its file systems.
  const state = (await exists(suspension)) ? "running" : "stopped";
  const opened = opening.move();
  return {
    timeMs: Math.round(clock.now()),
    guest: state,
    parts,
    hint: undefined,
    commit: async () => {},
    lost() {
      const output = server.process.stderrTail().trim();
      return output === "" ? undefined : new BlixardError("TOOL_FAILED", `the VM's disks cannot be read: ${output}`);
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

async function findBase(
  { directory }: VmFiles,
  { vmName, imageDigest }: VmDescription,
  image: MaterializedImage,
): Promise<ExportedFiles["base"]> {
  if (await exists(directory.base)) return { path: directory.base, format: "raw" };
  // Over another image, the disk would be corrupt.
  if (imageDigest === image.digest && image.disk !== undefined) return image.disk;
  const message = `the root disk of VM ${vmName} was made from another image than it has now`;
  throw new BlixardError("VM_STATE_CONFLICT", message, {
    hint: "Start the VM once, which gives it its new root disk.",
  });
}
