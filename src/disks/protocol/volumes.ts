/** The files of volumes on this host, and their way to and from guests (`disks/rules/vm-volumes.ts`). All can be repeated. */
import { BlixardError } from "#base/errors.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import type { VolumeDisk, VolumeFile, VolumeOwner } from "../rules/vm-volumes.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import type { CopySession, SessionAnswer, SessionRequest } from "./copy-session.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";

/** The runtime knows of a guest's end a moment before it reports it. Until then, a step that needs the guest throws this. */
export class GuestEndedError extends BlixardError {
  constructor() {
    super("VM_STATE_CONFLICT", "the VM's guest has ended");
  }
}

/** A volume without data gets these files. */
export interface StagedArchive {
  readonly path: string;
  /** It ends the unpacking, which may take long. The next attempt begins again. */
  readonly signal: AbortSignal;
}

export interface IncomingFile extends VolumeFile {
  /** The sender is not trusted, so the file may take only this much space. */
  readonly maximumBytes: number;
}

export interface Volumes extends VolumeFiles {
  /**
   * Puts the volume's file, or an empty one if it has no data, beside the VM's disks. It becomes one of them with the next
   * launch, `adopt` or `plug` that names it. @throws BlixardError DISK_MISSING, DISK_FULL, DISK_NOT_MOUNTABLE
   */
  stage(vmId: string, disk: VolumeDisk, archive?: StagedArchive): Promise<void>;
  /** Removes a staged file that would replace one of the VM's disks. */
  unstage(vmId: string, disk: VolumeDisk): Promise<void>;
  /** Stages an equal file beside the complete copy. @throws BlixardError NODE_UNREACHABLE; the signal's reason */
  sendStaged(vmId: string, disk: VolumeDisk, copy: CopyRoute, signal: AbortSignal): Promise<void>;
  /** Makes a staged file one of the disks. It has no effect if there is none. */
  adopt(vmId: string, disk: VolumeDisk): Promise<void>;
  /** Returns the size that the disk has in the VM's running machine, or undefined if that has no such disk. */
  pluggedBytes(vmId: string, disk: VolumeDisk): Promise<number | undefined>;
  /**
   * Gives the running machine the disk, or its new size. If it has a copy, that must be complete.
   * @throws BlixardError DISK_MISSING, DISK_NOT_MOUNTABLE, HYPERVISOR_FAILED, VM_STATE_CONFLICT
   */
  plug(vmId: string, disk: VolumeDisk): Promise<void>;
  /** Takes it from the running machine, which has written everything then. If it has a copy, that must be complete. */
  unplug(vmId: string, disk: VolumeDisk): Promise<void>;
  /** Lets the guest find the disk. With a path, it mounts it, and grows its file system. @throws BlixardError GUEST_* */
  mount(vmId: string, disk: VmDisk, spec: VmSpec): Promise<void>;
  /** @throws BlixardError GUEST_REQUEST_FAILED if a program still uses it */
  unmount(vmId: string, disk: VolumeDisk, spec: VmSpec): Promise<void>;
  /**
   * Turns the disk, which no machine has, into the volume's new file. Resolves with whether this host has that.
   * The VM loses its saved memory, because others may change the volume before the VM comes back from the trash.
   */
  release(vmId: string, disk: VolumeDisk): Promise<boolean>;
  /**
   * Removes the staged files of volumes that no longer arrive. If the VM has no machine, each disk that it has given up
   * becomes `NAME.replaced`, and takes the saved memory along. Older disks have such files, and damaged volumes leave them.
   */
  setOthersAside(vmId: string, spec: Pick<VmSpec, "disks">): Promise<void>;
  /**
   * Makes each `NAME.replaced` the file of a volume that the store does not know, so that the trash lists it.
   * @param newFile returns other IDs for each call
   */
  releaseReplaced(vmId: string, project: Omit<VolumeOwner, "name">, newFile: () => VolumeFile): Promise<void>;
}

/** Detached volumes. A file is complete or absent, also after a crash. */
export interface VolumeFiles {
  list(): Promise<readonly VolumeFile[]>;
  has(file: VolumeFile): Promise<boolean>;
  /** Returns the size that a guest sees, or 0 if the file does not say. */
  sizeOf(file: VolumeFile): Promise<number>;
  readOwner(file: VolumeFile): Promise<VolumeOwner | undefined>;
  /** It is kept for as long as the file. @throws BlixardError DISK_FULL */
  writeOwner(file: VolumeFile, owner: VolumeOwner): Promise<void>;
  /** Makes the other host's incoming file equal. Requests name it by its disk set. @throws BlixardError DISK_MISSING */
  send(file: VolumeFile, session: CopySession): Promise<void>;
  /** Answers such a request. With `stage`, the file is complete. @throws BlixardError DISK_FULL, QUOTA_EXCEEDED */
  receive(file: IncomingFile, request: SessionRequest, data: Buffer): Promise<SessionAnswer | void>;
  remove(file: VolumeFile): Promise<void>;
  /** Removes what a transfer has left. A complete file stays. */
  removePartial(file: VolumeFile): Promise<void>;
}
