/** The disks of VMs as values in memory, for hosts without real ones. */
import type { SetAsideDisks } from "#model/vm/vm.ts";
import type { DiskSets } from "../runtime.ts";

export interface SimulatedDiskSets<T> extends DiskSets {
  /** By VM, then by epoch. */
  readonly older: ReadonlyMap<string, ReadonlyMap<number, { readonly disks: T }>>;
  /** The VM's directory is removed. */
  forget(vmId: string): void;
}

/** @param current by VM: the disks of its current life, which the host creates and writes */
export function createSimulatedDiskSets<T>(current: Map<string, T>): SimulatedDiskSets<T> {
  const marks = new Map<string, SetAsideDisks>();
  const older = new Map<string, Map<number, { readonly disks: T; readonly mark: SetAsideDisks | undefined }>>();

  function forget(vmId: string): void {
    current.delete(vmId);
    marks.delete(vmId);
  }

  function remove(vmId: string, epoch: number): void {
    older.get(vmId)?.delete(epoch);
    if (older.get(vmId)?.size === 0) older.delete(vmId);
  }

  return {
    older,
    forget,
    readMark: async (vmId) => marks.get(vmId),
    writeMark: async (vmId, mark) => void marks.set(vmId, mark),
    removeMark: async (vmId) => void marks.delete(vmId),
    hasDisks: async (vmId) => current.has(vmId),
    async setAside(vmId, epoch) {
      const disks = current.get(vmId);
      if (disks === undefined) return;
      older.set(vmId, new Map(older.get(vmId)).set(epoch, { disks, mark: marks.get(vmId) }));
      forget(vmId);
    },
    async takeBack(vmId, epoch) {
      const { disks, mark } = older.get(vmId)?.get(epoch) ?? {};
      if (disks !== undefined) current.set(vmId, disks);
      if (mark !== undefined) marks.set(vmId, mark);
      remove(vmId, epoch);
    },
    list: async (vmId) =>
      [...(older.get(vmId) ?? [])].map(([epoch, { mark }]) => ({ epoch, hasRun: mark?.hasRun ?? true })),
    remove: async (vmId, epoch) => remove(vmId, epoch),
  };
}
