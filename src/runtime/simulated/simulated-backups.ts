/** Backups of simulated VMs. Their disks have the right names and sizes, and only zeros. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { PartSource } from "#model/backup/archive.ts";
import type { VmDescription } from "#model/vm/vm.ts";
import { ownDisksOf } from "#model/vm/vm-volumes.ts";
import type { DiskBackups } from "../disk-backups.ts";

export interface SimulatedBackupsOptions {
  readonly clock: Clock;
  /** VMs that have disks here. */
  readonly kept: ReadonlyMap<string, VmDescription>;
  readonly isRunning: (vmId: string) => boolean;
  readonly onRestored: (vmId: string, description: VmDescription) => void;
}

export function createSimulatedBackups({ clock, kept, isRunning, onRestored }: SimulatedBackupsOptions): DiskBackups {
  const busy = new Set<string>();

  function occupy(vmId: string): AsyncDisposable {
    if (busy.has(vmId))
      throw new BlixardError("VM_STATE_CONFLICT", "a backup, an export or a restore of this VM is in progress");
    busy.add(vmId);
    return { [Symbol.asyncDispose]: async () => void busy.delete(vmId) };
  }

  return {
    async read({ vmId, image, volumes = [] }) {
      const spec = kept.get(vmId)?.spec;
      if (spec === undefined)
        throw new BlixardError("DISK_MISSING", "the VM has no disks on its node", { hint: "Start it once." });
      const disks = [
        ...(image.disk === undefined ? [] : [{ name: "root", sizeBytes: spec.diskSizeBytes }]),
        ...ownDisksOf(spec),
        ...volumes,
      ];
      return {
        ...occupy(vmId),
        timeMs: Math.round(clock.now()),
        guest: isRunning(vmId) ? "running" : "stopped",
        parts: disks.map(({ name, sizeBytes }): PartSource => ({
          name,
          kind: "disk",
          sizeBytes,
          from: { kind: "zeros" },
        })),
        hint: undefined,
        commit: async () => {},
        explain: async (error) => error,
        exportDisk: () =>
          Promise.reject(new BlixardError("UNIMPLEMENTED", "simulated machines have no disks that could be exported")),
      };
    },
    async restore({ vmId, project, vmName, spec, image, parts }) {
      if (kept.has(vmId))
        throw new BlixardError("VM_STATE_CONFLICT", `VM ${vmName} has disks already, which a restore would overwrite`);
      return {
        ...occupy(vmId),
        parts: parts.map(({ name }) => ({ name, to: { kind: "nowhere" } })),
        commit: async () => onRestored(vmId, { project, vmName, spec, imageDigest: image.digest }),
      };
    },
  };
}
