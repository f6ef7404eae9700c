/**
 * Keeps the copies of disks whose guests run on other hosts (`copy-sender.ts` is the other half). It takes the requests of those
 * hosts in order, and refuses late ones. The guests' own writes do not pass through here.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { volumeDisksOf } from "../rules/vm-volumes.ts";
import type { CopyRequest, Runtime } from "#runtime/runtime.ts";
import { createVmQueues } from "#runtime/vm-queues.ts";
import { type CopyLimiter, createCopyLimiter } from "./copy-limiter.ts";
import { connectedPair, serveCopySession, type SessionAnswer, type SessionRequest } from "./copy-session.ts";

export interface CopyReceiver {
  readonly keep: Runtime["keepCopy"];
  readonly open: Runtime["openCopy"];
  readonly check: Runtime["checkCopy"];
  readonly close: Runtime["closeCopy"];
  readonly isLeaseHeld: Runtime["isCopyLeaseHeld"];
  /** Nobody writes to the copy any more. Its disks remain. */
  end(vmId: string): Promise<void>;
  /** Does `work` while no server has this disk. The guest's writes to it wait meanwhile. */
  whileUnserved(vmId: string, disk: string, work: () => Promise<void>): Promise<void>;
  /** Ends the sessions. The guests' writes continue. */
  stop(): void;
}

/** `copy-files.ts` does this with the files of copies. */
export interface CopyFiles {
  /** Makes the files, or brings them in line with the VM's volumes. @returns what answers requests from then on */
  prepare(request: CopyRequest, signal: AbortSignal): Promise<Answer>;
  findDamage(vmId: string, onlyDisks: readonly string[] | undefined): Promise<string | undefined>;
  /** This check takes longer, and nobody may write meanwhile. */
  checkTables(vmId: string, onlyDisks: readonly string[] | undefined): Promise<string | undefined>;
  isLeaseHeld(vmId: string): boolean;
  /** No session is open any more. */
  onIdle(vmId: string): void;
  /** The other host gets a new one with its next ticket. */
  endServer(vmId: string, disk: string): Promise<void>;
  endWrites(vmId: string): Promise<void>;
  /** A guest may get other files, which is no damage if these disks are a copy again later. */
  forgetFiles(vmId: string): Promise<void>;
}

type Answer = (request: SessionRequest, data: Buffer, limiter: CopyLimiter) => Promise<SessionAnswer | void>;

interface KeptCopy extends Pick<CopyRequest, "epoch" | "spec"> {
  readonly answer: Answer;
  readonly sessions: Set<Duplex>;
  /** This session has last changed something. Changes of earlier ones are late. */
  readonly changingSession: number;
}

const READS: ReadonlySet<SessionRequest["kind"]> = new Set(["ticket", "windows", "hash"]);

export function createCopyReceiver(files: CopyFiles, clock: Clock): CopyReceiver {
  const copies = new Map<string, KeptCopy>();
  const inOrder = createVmQueues();
  let sessionCount = 0;

  function forget(vmId: string): void {
    for (const session of copies.get(vmId)?.sessions ?? []) session.destroy();
    copies.delete(vmId);
    files.onIdle(vmId);
  }

  function end(vmId: string): Promise<void> {
    forget(vmId);
    return inOrder(vmId, () => files.endWrites(vmId));
  }

  return {
    async keep(request, signal) {
      const { vmId, epoch, spec } = request;
      if ((copies.get(vmId)?.epoch ?? epoch) !== epoch) await end(vmId);
      await inOrder(vmId, async () => {
        const answer = await files.prepare(request, signal);
        signal.throwIfAborted();
        copies.set(vmId, { sessions: new Set(), changingSession: 0, ...copies.get(vmId), epoch, spec, answer });
      });
    },
    async open(vmId, limits) {
      const { sessions } = copies.get(vmId) ?? {};
      if (sessions === undefined) throw new BlixardError("VM_NOT_ON_NODE", `there is no copy of VM ${vmId} here`);
      const session = ++sessionCount;
      const restIfIdle = (): void => (copies.get(vmId)?.sessions.size ? undefined : files.onIdle(vmId));
      const limiter = createCopyLimiter(limits, clock, () => stream.destroyed);
      const stream: Duplex = serveLocally((epoch, request, data) =>
        inOrder(vmId, async () => {
          const copy = copies.get(vmId);
          const isChange = !READS.has(request.kind);
          const isMeant = copy !== undefined && copy.epoch === epoch;
          if (!isMeant || stream.destroyed || (isChange && session < copy.changingSession)) {
            throw new BlixardError("VM_NOT_ON_NODE", `the request is for another copy of VM ${vmId}, or is late`);
          }
          if (request.kind === "expect" || request.kind === "stage")
            requireArriving(copy, request.disk, request.attempt);
          if (isChange) copies.set(vmId, { ...copy, changingSession: session });
          return copy.answer(request, data, limiter).finally(restIfIdle);
        }),
      );
      sessions.add(stream);
      return stream.once("close", () => {
        sessions.delete(stream);
        restIfIdle();
      });
    },
    async check(vmId, when, onlyDisks) {
      // A request may be about to make a file smaller.
      const damage = await inOrder(vmId, () => files.findDamage(vmId, onlyDisks));
      if (damage === undefined && when === "idle") return undefined;
      await end(vmId);
      return damage ?? files.checkTables(vmId, onlyDisks);
    },
    isLeaseHeld: (vmId) => files.isLeaseHeld(vmId),
    end,
    whileUnserved: (vmId, disk, work) => inOrder(vmId, () => files.endServer(vmId, disk).then(work)),
    close: (vmId) => end(vmId).then(() => files.forgetFiles(vmId)),
    stop() {
      for (const vmId of copies.keys()) forget(vmId);
    },
  };
}

/** Returns the caller's end of the connection. */
export function serveLocally(answer: Parameters<typeof serveCopySession>[1]): Duplex {
  const [far, near] = connectedPair();
  serveCopySession(near, answer).catch(() => near.destroy());
  return far;
}

/** This node must have heard of the attempt itself. Otherwise, an earlier assignment could still make it delete the file. */
function requireArriving({ spec }: KeptCopy, disk: string, attempt: string | undefined): void {
  const { volume } = volumeDisksOf(spec).find(({ name }) => name === disk) ?? {};
  if (volume?.state === "arriving" && volume.nextSetId === attempt) return;
  throw new BlixardError("VM_STATE_CONFLICT", `the node of the copy does not expect volume ${disk}`);
}
