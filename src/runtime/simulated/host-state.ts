/** The parts of a simulated host share this state, which outlives daemons. */
import { BlixardError } from "#base/errors.ts";
import type { NodeLease } from "#model/cluster/guest-lease.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { MemoryLogFiles } from "../log-files.ts";
import type { DriveError } from "../runtime.ts";
import { type Drive, NO_SPACE } from "#disks/memory/drive.ts";
import type { DiskFile, HostFiles } from "#disks/memory/host-files.ts";
import type { SimulatedGuardian } from "./simulated-guardian.ts";
import type { HostEvent, ServedFile, SimulatedGuest, SimulatedHostOptions } from "./simulated-host.ts";

export interface Host<Guest = SimulatedGuest> extends SimulatedHostOptions {
  readonly durationOf: NonNullable<SimulatedHostOptions["durationOf"]>;
  readonly happens: NonNullable<SimulatedHostOptions["happens"]>;
  readonly onEvent: (event: HostEvent) => void;
  readonly files: HostFiles;
  readonly logFiles: MemoryLogFiles;
  readonly guests: Map<string, Guest>;
  /** The guardian keeps the last exit of each VM until that VM is launched again or removed. */
  readonly exits: Map<string, { readonly instanceId: string; readonly exit: VmExit; readonly hadLease: boolean }>;
  /** The keys are the IDs of VMs, and then the names of disks. */
  readonly diskServers: Map<string, Map<string, DiskServer>>;
  /** It is aborted and replaced when the host loses its power. */
  power: AbortController;
  readonly drive: Drive;
  isStarved: boolean;
  /** Each VM has at most one reading or restore. */
  readonly uses: Map<string, DiskUse>;
  /** The keys are the `from` and `to` objects of the parts, which stay the same when a caller renames a part. */
  readonly parts: WeakMap<object, { readonly use: DiskUse; readonly file: DiskFile }>;
  guardian: SimulatedGuardian;
  /** A daemon gives a new guardian its last lease. */
  lease?: NodeLease | undefined;
  readonly nextNumber: () => number;
  readonly nextProcess: () => number;
}

/** A process that takes the writes for one disk of a copy. It keeps its file open. */
export interface DiskServer extends ServedFile {
  readonly key: string;
  readonly file: DiskFile;
  hasEnded: boolean;
}

export interface DiskUse {
  /** It has ended, because it gave way to this. */
  endReason?: string;
}

/** Ends the VM's reading or restore. A restore that was not committed loses its files. */
export function endUse({ uses, files }: Host, vmId: string, reason: string): void {
  const use = uses.get(vmId);
  if (use === undefined) return;
  use.endReason = reason;
  uses.delete(vmId);
  const folder = files.vms.get(vmId)?.files;
  for (const name of folder?.keys() ?? []) if (name.startsWith("restore/")) folder?.delete(name);
}

/** Returns the error of a write that needs space. */
export function findWriteError({ drive, happens }: Host): DriveError | undefined {
  return drive.writeError ?? (happens("disk_is_full") ? NO_SPACE : undefined);
}

export function requireUsable(file: DiskFile | undefined, name: string): DiskFile {
  if (file === undefined) throw diskMissing(name);
  if (file.isCorrupt === true) throw new BlixardError("IMAGE_INVALID", `the file of disk ${name} is not a disk`);
  return file;
}

export function diskMissing(name: string): BlixardError {
  return new BlixardError("DISK_MISSING", `disk ${name} of this VM is missing`);
}
