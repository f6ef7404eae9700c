/** Volumes as short texts in memory, for hosts without real disks. */
import { BlixardError } from "#base/errors.ts";
import type { VolumeDisk, VolumeVersion } from "#model/vm/vm-volumes.ts";
import type { Volumes } from "../volumes.ts";

export interface SimulatedVolumesOptions {
  /** The volumes of the VM's machine with their sizes, by ID. Undefined: it has no machine. */
  plugged(vmId: string): Map<string, number> | undefined;
  /** The VM's disks get this content. Undefined: the volume is new. */
  stage(vmId: string, disk: VolumeDisk, content: string | undefined): void;
  /** What they have of the volume, which leaves them. */
  contentOf(vmId: string, disk: VolumeDisk): string | undefined;
}

export function createSimulatedVolumes({ plugged, stage, contentOf }: SimulatedVolumesOptions): Volumes {
  const files = new Map<string, string>();
  const keyOf = ({ volumeId, version }: VolumeVersion): string => `${volumeId} ${version}`;

  function read(file: VolumeVersion): string {
    const content = files.get(keyOf(file));
    if (content === undefined) throw new BlixardError("DISK_MISSING", "the node does not have this volume");
    return content;
  }

  return {
    async stage(vmId, disk) {
      const { id: volumeId, version } = disk.volume;
      stage(vmId, disk, version === 0 ? undefined : read({ volumeId, version }));
    },
    pluggedBytes: async (vmId, { volume }) => plugged(vmId)?.get(volume.id),
    plug: async (vmId, { volume, sizeBytes }) => void plugged(vmId)?.set(volume.id, sizeBytes),
    unplug: async (vmId, { volume }) => void plugged(vmId)?.delete(volume.id),
    mount: async () => {},
    unmount: async () => {},
    async release(vmId, disk) {
      const key = keyOf({ volumeId: disk.volume.id, version: disk.volume.timeMs });
      const content = contentOf(vmId, disk) ?? files.get(key);
      if (content !== undefined) files.set(key, content);
      return content !== undefined;
    },
    has: async (file) => files.has(keyOf(file)),
    async *read(file) {
      yield Buffer.from(read(file));
    },
    write: async (file, content) =>
      void files.set(keyOf(file), Buffer.concat(await Array.fromAsync(content)).toString()),
    remove: async (file) => void files.delete(keyOf(file)),
  };
}

/** What a machine has of these at its launch. */
export function pluggedAtLaunch(disks: readonly VolumeDisk[]): Map<string, number> {
  return new Map(disks.map(({ volume, sizeBytes }) => [volume.id, sizeBytes]));
}
