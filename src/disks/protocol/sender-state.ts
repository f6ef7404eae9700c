/**
 * Tracks the progress of one guest's copy. Files keep it for the next daemon, and for the VM's next start.
 *
 * A copy continues only after a clean end of its guest. QEMU has then finished every write on both nodes. After a
 * crash, either side may have writes that the other lacks, and the next guest would rely on them. Only the daemon that
 * saw the end remembers it, with the inodes, sizes and times of the files, so no stale record can survive a power
 * failure, and any change of a file shows. The next guest's writes wait until the copy is connected or has ended.
 */
import { createQueue } from "#base/slots.ts";
import type { CopyAtRest } from "#runtime/runtime.ts";
import type { Fingerprints, SenderFiles, SenderState } from "../ports.ts";

export interface SenderStateFile {
  /** Undefined: this guest has no copy. */
  read(): Promise<SenderState | undefined>;
  write(next: SenderState | undefined): Promise<void>;
  /** Nothing comes between reading and writing. It has no effect if the guest has no copy. */
  change(plan: (known: SenderState) => Partial<SenderState>): Promise<void>;
}

export function openSenderState(files: SenderFiles, instanceId: string): SenderStateFile {
  const inOrder = createQueue();
  let known: { readonly state: SenderState | undefined } | undefined;

  async function read(): Promise<SenderState | undefined> {
    if (known === undefined) {
      const found = await files.readState();
      known = { state: found?.instanceId === instanceId ? found : undefined };
    }
    return known.state;
  }

  async function write(state: SenderState | undefined): Promise<void> {
    await files.writeState(state && { ...state, instanceId });
    known = { state };
  }

  return {
    read: () => inOrder(read),
    write: (next) => inOrder(() => write(next)),
    change: (plan) =>
      inOrder(async () => {
        const before = await read();
        if (before !== undefined) await write({ ...before, ...plan(before) });
      }),
  };
}

/** The copy has got every write that the guest has finished. */
export function hasEveryWrite(state: SenderState | undefined): state is SenderState {
  return state?.phase === "complete" && state.start !== "other_disks";
}

/** The store may have heard that this copy is complete. */
export function isFilled(state: SenderState | undefined, epoch: number): boolean {
  return state?.epoch === epoch && state.phase !== "copying";
}

/** Follows what the store has decided about the next copy. One that is incomplete begins again. */
export function settleNext({ next }: SenderState, epoch: number, nextEpoch: number | undefined): Partial<SenderState> {
  if (next?.isComplete !== true) return { next: undefined };
  if (next.epoch === epoch) return { epoch, next: undefined };
  return next.epoch === nextEpoch ? {} : { next: undefined };
}

export function recordRest(files: SenderFiles, instanceId: string, disks: readonly string[]): void {
  const fingerprints = files.takeFingerprints(disks);
  if (fingerprints !== undefined) files.writeRest({ instanceId, fingerprints });
}

/** Undefined: the copy may differ from what the VM's last guest has left, as after a crash. */
export async function readCopyAtRest(files: SenderFiles): Promise<CopyAtRest | undefined> {
  const rest = await files.readRest();
  const state = rest && (await files.readState());
  if (rest === undefined || state?.instanceId !== rest.instanceId || !hasEveryWrite(state)) return undefined;
  return { epoch: state.epoch, fingerprints: rest.fingerprints };
}

/** Does `work`, which changes the disks of a VM without a guest and their copy alike. So they stay equal, if they were. */
export async function changeAtRest<T>(files: SenderFiles, work: () => Promise<T>): Promise<T> {
  const rest = await files.readRest();
  const wasUnchanged = rest !== undefined && areUnchanged(files, rest.fingerprints, [...rest.fingerprints.keys()]);
  const result = await work();
  const fingerprints = wasUnchanged ? files.takeFingerprints(rest.fingerprints.keys()) : undefined;
  if (rest !== undefined && fingerprints !== undefined) files.writeRest({ ...rest, fingerprints });
  return result;
}

/** Call this when a launch begins. Somebody may have changed a disk by hand, which no log shows. */
export async function checkBaseline(files: SenderFiles): Promise<void> {
  const { fingerprints = new Map<string, string>() } = (await files.readRest()) ?? {};
  const isTouched = (name: string): boolean =>
    files.takeFingerprints([name]) !== undefined && !areUnchanged(files, fingerprints, [name]);
  if (fingerprints.keys().some(isTouched)) await files.removeBaseline();
}

/**
 * Call this next. Whatever it does to the disks, the next one must not rely on the same guest.
 * @param adoptVolumes makes the volumes that have arrived since that guest disks, and resolves with their names. The copy
 * has got them too, so they count as unchanged
 */
export async function claimCopyAtRest(
  files: SenderFiles,
  copy: CopyAtRest,
  adoptVolumes: () => Promise<readonly string[]>,
): Promise<CopyAtRest> {
  await files.removeRest();
  const adopted = files.takeFingerprints(await adoptVolumes()) ?? [];
  return { ...copy, fingerprints: new Map([...copy.fingerprints, ...adopted]) };
}

/**
 * Call this before the guest's hypervisor starts, when its files are ready. No write of that guest then completes without
 * the copy, whichever daemon lets it run.
 */
export function startWithCopy(
  files: SenderFiles,
  instanceId: string,
  { epoch, fingerprints }: CopyAtRest,
  disks: readonly { readonly name: string }[],
): Promise<void> {
  const names = disks.map(({ name }) => name);
  const start = areUnchanged(files, fingerprints, names) ? "same_disks" : "other_disks";
  return files.writeState({ instanceId, epoch, phase: "detached", start });
}

function areUnchanged(files: SenderFiles, earlier: Fingerprints, disks: readonly string[]): boolean {
  const present = files.takeFingerprints(disks);
  return present !== undefined && disks.every((name) => earlier.get(name) === present.get(name));
}
