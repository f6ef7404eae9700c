/**
 * Hides a VM's credentials while its log is read. A guardian hides them before it writes, but one of release 0.2.0 does
 * not know those of the guests that it had before the upgrade, and no ordinary words.
 */
import { readVmDescription } from "#disks/qemu/vm-description.ts";
import { LONGEST_PIECE_BYTES, SecretMask } from "#model/secret/secret-mask.ts";
import { maskOf } from "../../hidden-values.ts";
import type { LogFiles } from "../../log-files.ts";
import { vmDirectoryOf } from "../host/vm-directory.ts";

export interface MaskedLogFiles extends LogFiles {
  /** Call it when the VM has other settings, or is gone. */
  forgetMask(vmId: string): void;
}

export function withMaskedReads(files: LogFiles, vmsDir: string): MaskedLogFiles {
  const masks = new Map<string, SecretMask>();

  async function findMask(vmId: string): Promise<SecretMask> {
    const known = masks.get(vmId);
    if (known !== undefined) return known;
    const launched = await readVmDescription(vmDirectoryOf(vmsDir, vmId).description);
    return launched === undefined ? new SecretMask() : masks.getOrInsert(vmId, maskOf(launched));
  }

  return {
    ...files,
    forgetMask: (vmId) => void masks.delete(vmId),
    async read(vmId, name, position, length) {
      const mask = await findMask(vmId);
      if (mask.isEmpty) return files.read(vmId, name, position, length);
      // A credential may reach beyond both ends.
      const before = Math.min(position, LONGEST_PIECE_BYTES);
      const data = await files.read(vmId, name, position - before, before + length + LONGEST_PIECE_BYTES);
      return mask.apply(Buffer.from(data)).subarray(before, before + length);
    },
    async *follow(vmId, from, signal) {
      for await (const { offset, data } of files.follow(vmId, from, signal))
        yield { offset, data: (await findMask(vmId)).apply(Buffer.from(data)) };
    },
  };
}
