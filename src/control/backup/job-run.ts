/** One run of a job on the leader: what its steps share. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { type Transfer, TransferSchema } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { type Backup, type BackupJob, BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import type { ArchiveCall } from "#backup/archive.ts";
import { BlixardError, type ErrorCode, toBlixardError } from "#base/errors.ts";
import { backoffMs, succeeds, withDeadline } from "#base/waiting.ts";
import { accessOf, backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { objectNotFound } from "#kinds/object-errors.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import { isGone } from "#model/cluster/node.ts";
import { judgeLostVm } from "#model/cluster/node-loss.ts";
import type { Vm } from "#model/vm/vm.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { nextSequence, projectOfTarget } from "#kinds/declared/backup/backup-records.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { JobChange } from "#store/repositories/backup-repository.ts";
import { timeToMessage, traceContextToMessage } from "#wire/common-codec.ts";
import type { Timekeeper } from "../loop/expiry.ts";
import type { BackupCatalog, Target } from "./backup-catalog.ts";
import type { JobEnvironment } from "./backup-environment.ts";

export interface JobRun extends JobEnvironment, Pick<Timekeeper, "present"> {
  readonly catalog: BackupCatalog;
  readonly term: LeaderTerm;
  /** It is aborted with the term, and when a user cancels the job. */
  readonly signal: AbortSignal;
  /** This is the job as it was last stored. */
  job: BackupJob;
}

/** A job waits this long for a VM that has no node, moves, or is on a node that does not answer. */
const PATIENCE_MS = 600_000;
const MAXIMUM_ATTEMPTS = 8;
const RETRY = { initialMs: 500, maximumMs: 60_000 };
const PROGRESS_INTERVAL_MS = 2_000;
const PASSING: ReadonlySet<ErrorCode> = new Set([
  "BACKUP_INTERRUPTED",
  "VM_STATE_CONFLICT",
  "VM_NOT_ON_NODE",
  "TOO_MANY_REQUESTS",
  "NODE_UNREACHABLE",
  "SHUTTING_DOWN",
  "DEADLINE_EXCEEDED",
  "STORE_UNAVAILABLE",
  "QUORUM_LOST",
] satisfies ErrorCode[]);

/** Afterwards, the view has this change and all earlier ones. */
export async function changeJob(run: JobRun, change: JobChange): Promise<void> {
  const { job, revision } = await run.repository.change(run.term, run.job.id, change);
  run.job = job ?? run.job;
  await run.cache.waitForRevision(revision, run.term.signal);
}

export async function report(run: JobRun, changes: Partial<BackupJob>): Promise<void> {
  await changeJob(run, { job: (job) => ({ ...job, ...changes }) });
}

/** Does nothing if the job was cancelled meanwhile. @param message what it has done */
export function succeed(run: JobRun, message: string, more: Omit<JobChange, "job"> = {}): Promise<void> {
  const end = { state: BackupJobState.SUCCEEDED, endTime: timeToMessage(run.clock.now()), message };
  return changeJob(run, { ...more, job: (job) => (job.failure ? job : { ...job, ...end, doneBytes: job.totalBytes }) });
}

/** @throws BlixardError OBJECT_NOT_FOUND */
export function targetOf({ cache, job }: JobRun): Target {
  const target = cache.snapshot().objectById(backupTargetKind, job.targetId);
  if (target !== undefined) return target;
  throw objectNotFound({ kind: backupTargetKind.name, project: projectOfTarget(job), name: job.target }, "target");
}

/** Lets the leader itself work on the job's target, and reports the progress. */
export async function withProgress<T>(
  run: JobRun,
  message: string,
  work: (access: TargetAccess, call: ArchiveCall) => Promise<T>,
): Promise<T> {
  await report(run, { message, nodeId: run.nodeId, doneBytes: 0n, totalBytes: 0n });
  let writing: Promise<unknown> | undefined;
  const onProgress: ArchiveCall["onProgress"] = ({ doneBytes, totalBytes }) => {
    const progress = { doneBytes: BigInt(doneBytes), totalBytes: BigInt(totalBytes) };
    writing ??= succeeds(report(run, progress)).finally(() => (writing = undefined));
  };
  try {
    return await work(accessOf(targetOf(run).spec, projectOfTarget(run.job)), { signal: run.signal, onProgress });
  } finally {
    await writing;
  }
}

/** Resolves with the first result that is not undefined. @throws errors of `look`; the reason of `signal` */
export async function waitFor<T>(
  { cache }: JobRun,
  signal: AbortSignal,
  look: (view: StoreView) => T | undefined,
): Promise<T> {
  for await (const _change of cache.subscribe(signal)) {
    const found = look(cache.snapshot());
    if (found !== undefined) return found;
  }
  throw toBlixardError(signal.reason);
}

/** @throws BlixardError VM_NOT_FOUND */
export function requireVm(view: StoreView, vmId: string, name: string): Vm {
  const vm = view.vm(vmId);
  if (vm !== undefined && !isBeingDeleted(vm.intent)) return vm;
  throw new BlixardError("VM_NOT_FOUND", `VM ${name} was deleted while the job ran`);
}

export interface TransferPlan {
  /** It names the VM or the volume in messages. */
  readonly subject: string;
  /** Returns undefined while no node can begin. It may throw to give up. */
  findPlace(view: StoreView): TransferPlace | undefined;
  statusOf(view: StoreView): { readonly state: string; readonly message: string };
}

interface TransferPlace {
  readonly nodeId: string;
  readonly fields: Exclude<MessageInitShape<typeof TransferSchema>, Transfer>;
  /** Returns whether the data has left this place. It may throw to give up. */
  hasLeft(view: StoreView): boolean;
  /** Returns whether any failure may only mean that the data was about to leave. It may throw to give up. */
  isOutdated?(view: StoreView): boolean;
}

/** @param prepare returns what the node needs, or undefined while the VM is not ready. It may throw to give up */
export function planVmTransfer(
  vmId: string,
  name: string,
  prepare: (vm: Vm, view: StoreView) => TransferPlace["fields"] | undefined,
): TransferPlan {
  return {
    subject: `VM ${name}`,
    findPlace(view) {
      const vm = requireVm(view, vmId, name);
      const { nodeId = "", epoch } = vm.placement ?? {};
      refuseRemovedNode(view, vm);
      const fields = prepare(vm, view);
      if (fields === undefined || view.node(nodeId)?.alive !== true || vm.status.state === "migrating")
        return undefined;
      return {
        nodeId,
        fields: { ...fields, vmId },
        hasLeft: (later) => requireVm(later, vmId, name).placement?.epoch !== epoch,
      };
    },
    statusOf(view) {
      const { placement, status } = requireVm(view, vmId, name);
      const node = view.node(placement?.nodeId ?? "");
      // A VM without a guest keeps its state when its node is lost.
      const isSilent = node?.alive === false && status.state !== "lost";
      return isSilent ? { state: "unavailable", message: `${node.id} does not answer` } : status;
    },
  };
}

/** @throws BlixardError VM_STATE_CONFLICT if the VM's node will not return, and the VM gets no other */
function refuseRemovedNode(view: StoreView, vm: Vm): void {
  const node = view.node(vm.placement?.nodeId ?? "");
  if (node === undefined || !isGone(node) || judgeLostVm(node, vm).mayMove) return;
  const { name, restoreJobId } = vm.intent;
  throw new BlixardError("VM_STATE_CONFLICT", `${node.id} was removed together with the disks of VM ${name}`, {
    hint: restoreJobId === undefined ? `\`blixard vm get ${name}\` shows what is left.` : "Try again.",
  });
}

/**
 * Lets a node move the data. Begins again, wherever the data is then, after it has moved or a daemon has
 * restarted. Resolves with the backup, if one was made.
 */
export async function transfer(run: JobRun, plan: TransferPlan): Promise<Backup | undefined> {
  const { clock, signal } = run;
  let heardMs = clock.monotonicMs();
  for (let failures = 0; ; failures++) {
    const place = await waitUntilReady(run, plan);
    const attempts = run.job.attempts;
    const { generation } = targetOf(run).metadata;
    try {
      return await transferOnce(run, plan, place, () => (heardMs = clock.monotonicMs()));
    } catch (error) {
      signal.throwIfAborted();
      const { code, message } = toBlixardError(error);
      // A transfer can outlast its temporary credentials. It continues if they were replaced meanwhile.
      const isOutdated = code === "BACKUP_TARGET_REFUSED" && targetOf(run).metadata.generation !== generation;
      const hasMoved = !code.startsWith("BACKUP_") && place.isOutdated?.(run.cache.snapshot()) === true;
      // A user sees this failure at once. A policy would not try again before its next run.
      const mayPass =
        PASSING.has(code) || isOutdated || hasMoved || (code === "BACKUP_TARGET_UNAVAILABLE" && run.job.policy !== "");
      if (!mayPass || run.job.attempts >= MAXIMUM_ATTEMPTS || clock.monotonicMs() > heardMs + PATIENCE_MS) throw error;
      await report(run, { message: `tries again: ${message}` });
      // A node that restarts is back soon, however often it was asked.
      await clock.delay(backoffMs(run.job.attempts > attempts ? attempts : Math.min(failures, 3), RETRY), signal);
    }
  }
}

async function waitUntilReady(run: JobRun, plan: TransferPlan): Promise<TransferPlace> {
  const look = (view: StoreView): TransferPlace | undefined => plan.findPlace(view);
  const ready = look(run.cache.snapshot());
  if (ready !== undefined) return ready;
  await report(run, { message: `waits for ${plan.subject}, which is ${plan.statusOf(run.cache.snapshot()).state}` });
  return withDeadline(run.clock, PATIENCE_MS, run.signal, (signal) =>
    waitFor(run, signal, look).catch((error: unknown) => {
      if (run.signal.aborted || !signal.aborted) throw error;
      const { state, message } = plan.statusOf(run.cache.snapshot());
      throw new BlixardError("VM_STATE_CONFLICT", `${plan.subject} is still ${state}: ${message}`, {
        hint: "Try again when it is on a node that works.",
      });
    }),
  );
}

async function transferOnce(run: JobRun, plan: TransferPlan, place: TransferPlace, onReport: () => void) {
  const { clock, telemetry } = run;
  const { nodeId } = place;
  const node = run.nodes(nodeId);
  const over = new AbortController();
  const signal = AbortSignal.any([run.signal, over.signal]);
  const hasLeft = (view: StoreView) => place.hasLeft(view) || undefined;
  const watching = waitFor(run, signal, hasLeft).then(
    () => over.abort(new BlixardError("BACKUP_INTERRUPTED", `${plan.subject} has left ${nodeId}`)),
    (error: unknown) => over.abort(error),
  );
  const request = create(TransferSchema, {
    job: run.job,
    target: targetOf(run).spec,
    trace: traceContextToMessage(telemetry.tracing.active()),
    sequence: nextSequence(run.cache.snapshot().backups, run.job.project, clock.now()),
    ...place.fields,
  });
  try {
    let reportedMs = 0;
    let result: { backup: Backup | undefined } | undefined;
    for await (const progress of node.runTransfer(request, signal)) {
      const { isNew, isComplete, backup, message, doneBytes, totalBytes } = progress;
      onReport();
      if (isComplete) result = { backup };
      // This also ends a job that crashes its node's daemon each time.
      if (isNew && run.job.attempts >= MAXIMUM_ATTEMPTS)
        throw new BlixardError("BACKUP_INTERRUPTED", `the transfer was interrupted ${run.job.attempts} times`);
      const isNews = isNew || isComplete || message !== run.job.message;
      if (!isNews && clock.monotonicMs() < reportedMs + PROGRESS_INTERVAL_MS) continue;
      await report(run, { nodeId, message, doneBytes, totalBytes, attempts: run.job.attempts + (isNew ? 1 : 0) });
      reportedMs = clock.monotonicMs();
    }
    signal.throwIfAborted();
    if (result === undefined) throw new BlixardError("BACKUP_INTERRUPTED", `${nodeId} has not finished the transfer`);
    return result.backup;
  } catch (error) {
    // The next leader follows the transfer further.
    if (signal.aborted && !run.term.signal.aborted) await succeeds(node.stopTransfer(run.job.id));
    throw signal.aborted ? toBlixardError(signal.reason) : error;
  } finally {
    over.abort();
    await watching;
  }
}

/** Returns a handler that ignores errors whose code begins like this, because a user was faster. */
export function unless(prefix: string): (error: unknown) => void {
  return (error) => {
    if (!toBlixardError(error).code.startsWith(prefix)) throw error;
  };
}
