/**
 * Runs one job on the leader, from whatever step an earlier leader has reached. Every step can be repeated.
 *
 *   waiting ─► running ─┬─► succeeded
 *                       └─► has a failure: from a step, or a user's cancellation ─► removes what it created ─► failed
 */
import { create } from "@bufbuild/protobuf";
import {
  type Backup,
  type BackupFailure,
  BackupFailureSchema,
  type BackupJob,
  BackupJobState,
  BackupSchema,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupCheckSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { backupEnded } from "#gen/telemetry/events.ts";
import { backupJobDuration } from "#gen/telemetry/metrics.ts";
import { backupJob } from "#gen/telemetry/spans.ts";
import { BlixardError, causeChain, type ErrorCode, toBlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { succeeds } from "#base/waiting.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import {
  backsUpVolume,
  type BackupJobKind,
  hasEnded,
  listedDisks,
  nextSequence,
} from "#kinds/declared/backup/backup-records.ts";
import { isUnreadableBackup } from "#model/backup/archive.ts";
import type { JobChange } from "#store/repositories/backup-repository.ts";
import { timeFromMessage, timeToMessage, traceContextFromMessage } from "#wire/common-codec.ts";
import { jobIdOf, newJob } from "./backup-environment.ts";
import { changeJob, type JobRun, report, succeed, targetOf, transfer, withProgress } from "./job-run.ts";
import { planExpiredBackups } from "./plan-jobs.ts";
import { planBackup } from "./plan-backup.ts";
import { testOf } from "./plan-restore.ts";
import { describeOmittedSecrets } from "./plan-secrets.ts";
import { bringBackReplaced, mayHaveNewData } from "./restored-volumes.ts";
import { abandonFill, fillVolumes } from "./run-fill.ts";
import { mayBeComplete, removeRestored, restoreBackup, testBackup, waitsForUser } from "./run-restore.ts";
import { scrubTarget } from "./run-scrub.ts";

/** These say nothing about the job, which goes on when the store works again. */
const STORE_TROUBLES: ReadonlySet<ErrorCode> = new Set([
  "STORE_UNAVAILABLE",
  "QUORUM_LOST",
  "STORE_OUTCOME_UNKNOWN",
  "STORE_CONFLICT",
  "NOT_LEADER",
]);
const MAXIMUM_TEXT_LENGTH = 512;
const KEPT_IN_TRASH =
  "the store was recovered, so nothing is purged. Its disks in the trash may have new data, or none";
const WAITS_FOR_USER =
  "the VM stays until you restore or purge its disks in `blixard trash list`, because they have the data of its volumes";
const WHY_KEPT =
  "because of Object Lock, credentials that may not list and delete versions, or a backup that another program has deleted";

const steps: Readonly<Record<BackupJobKind, (run: JobRun) => Promise<void>>> = {
  backup: backUp,
  restore: restoreBackup,
  fill: fillVolumes,
  verify: verifyData,
  async test(run) {
    const { message, backup } = await testBackup(run);
    await succeed(run, message, { backup, next: planNext(run) });
  },
  async delete(run) {
    await withProgress(run, "deletes the backup", (access, call) =>
      run.archive.delete(access, [run.job.backupId], call),
    );
    await changeJob(run, { job: (job) => ({ ...job }), backup: () => undefined });
    // Another backup may stop the prune, but this one is gone.
    const freed = await freeSpace(run).catch((error: unknown) => {
      if (!isUnreadableBackup(error)) throw error;
      return failureOf(error).message;
    });
    await succeed(run, `backup ${run.job.backupId} is deleted; ${freed}`);
  },
  prune,
  scrub: scrubTarget,
};

/** Resolves when the job has ended. @throws BlixardError STORE_*, NOT_LEADER: run it again */
export async function runJob(run: JobRun, kind: BackupJobKind): Promise<void> {
  const { clock, telemetry } = run;
  const { id, project, target, vm, vmId, backupId, policy, created } = run.job;
  const attributes = {
    "blixard.project.name": project,
    "blixard.backup.job.id": id,
    "blixard.backup.job.kind": kind,
    "blixard.backup.target": target,
    "blixard.backup.id": backupId || undefined,
    "blixard.backup.policy": policy || undefined,
    "blixard.vm.name": vm || undefined,
  };
  const parent = traceContextFromMessage(created?.trace) ?? null;
  const isOwnVm = run.cache.snapshot().vm(vmId)?.intent.project === project;
  const options = { attributes: { ...attributes, "blixard.vm.id": isOwnVm ? vmId : undefined }, parent };
  await telemetry.tracing.span(backupJob, options, async (span) => {
    await report(run, { state: BackupJobState.RUNNING, startTime: run.job.startTime ?? timeToMessage(clock.now()) });
    if (hasEnded(run.job)) return;
    if (run.job.failure === undefined) await steps[kind](run).catch((error: unknown) => recordFailure(run, error));
    if (!hasEnded(run.job)) await endAsFailed(run);
    const { failure, message, startTime, endTime } = run.job;
    const result = { "error.type": failure?.detail?.code };
    if (failure !== undefined) span.setError(new BlixardError(failure.detail?.code as ErrorCode, failure.message));
    const seconds = Math.max(0, timeFromMessage(endTime) - timeFromMessage(startTime)) / 1000;
    telemetry.metrics.bind(backupJobDuration, { "blixard.backup.job.kind": kind, ...result }).record(seconds);
    const text = `${kind} job ${failure === undefined ? "succeeded" : "failed"}: ${message}`;
    telemetry.logger.event(backupEnded, text, { ...attributes, ...result });
  });
}

export function failureOf(error: unknown): BackupFailure {
  const { code, hint = "", field = "", fault } = toBlixardError(error);
  const [message = "", ...causes] = causeChain(error).map((text) => text.slice(0, MAXIMUM_TEXT_LENGTH));
  return create(BackupFailureSchema, { message, detail: { code, hint, field, fault, causes } });
}

async function recordFailure(run: JobRun, error: unknown): Promise<void> {
  const { code, message } = toBlixardError(error);
  if (run.term.signal.aborted || STORE_TROUBLES.has(code)) throw error;
  // A failure would remove what now belongs to the user.
  if (run.job.restore?.isComplete === true || mayBeComplete(run)) throw error;
  // Other failures, such as a lack of room, say nothing about the backup.
  const check = create(BackupCheckSchema, {
    time: timeToMessage(run.clock.now()),
    failure: message.slice(0, MAXIMUM_TEXT_LENGTH),
  });
  const judge = (listed: Backup): Backup => {
    if (code === "BACKUP_DAMAGED") return { ...listed, dataCheck: check };
    // Its data can come back, so it does not expire earlier. Known damage stays known.
    if (code === "BACKUP_ARCHIVED")
      return listed.dataCheck?.failure ? listed : { ...listed, dataCheck: { ...check, advisory: true } };
    // An operator can end the guest of a test, and could so make any backup expire.
    const hasFailed = listed.bootCheck !== undefined && listed.bootCheck.failure !== "" && !listed.bootCheck.advisory;
    return { ...listed, bootCheck: { ...check, advisory: run.job.policy === "" && !hasFailed } };
  };
  const isVerdict = code === "BACKUP_DAMAGED" || code === "BACKUP_ARCHIVED" || code === "VM_FAILED";
  const backup: JobChange["backup"] =
    isVerdict && run.job.backupId !== "" ? (listed) => listed && judge(listed) : undefined;
  await changeJob(run, { job: (job) => ({ ...job, failure: job.failure ?? failureOf(error) }), backup });
}

async function endAsFailed(run: JobRun): Promise<void> {
  const { id, kind, nodeId } = run.job;
  // An earlier leader may have left the transfer running. The job must also end if its node is away or removed.
  if (kind === "backup" && nodeId !== "") await succeeds(Promise.try(() => run.nodes(nodeId).stopTransfer(id)));
  if (run.job.restore !== undefined) await removeRestored(run);
  const leftovers = await (kind === "fill" ? abandonFill(run) : bringBackReplaced(run));
  // A restore does not succeed if its VM disappears at the last moment.
  const failure =
    run.job.failure ?? failureOf(new BlixardError("VM_NOT_FOUND", "the VM was deleted while the job ran"));
  const reason = [failure.message, ...(failure.detail?.causes ?? [])].join(": ");
  const kept = mayHaveNewData(run) ? [KEPT_IN_TRASH] : [];
  const message = [reason, ...leftovers, ...kept, ...(waitsForUser(run) ? [WAITS_FOR_USER] : [])].join("; ");
  const end = { state: BackupJobState.FAILED, endTime: timeToMessage(run.clock.now()), failure, message };
  // A full target needs pruning most.
  await changeJob(run, { job: (job) => ({ ...job, ...end }), next: planNext(run) });
}

async function backUp(run: JobRun): Promise<void> {
  const described = await transfer(run, planBackup(run.job));
  if (described === undefined) throw new BlixardError("INTERNAL", "the node has not described the backup");
  // The node knows only the content. It must not name another VM or project, or say that the backup was tested.
  const { time, sequence, sizeBytes, storedBytes, guest } = described;
  const { backupId: id, project, target, targetId, vm, vmId, policy, policyId, series } = run.job;
  const ofJob = { id, project, target, targetId, vm, vmId, policy, policyId, series };
  const disks = listedDisks(described.disks);
  const backup = create(BackupSchema, { ...ofJob, time, sequence, sizeBytes, storedBytes, guest, disks });
  const added = `${approximateSize(Number(backup.storedBytes))} added to ${backup.target}`;
  const omissions = describeOmittedSecrets(run.cache.snapshot(), run.job);
  await succeed(run, [`backup ${backup.id} of ${backup.vm} is complete: ${added}`, ...omissions].join("; "), {
    backup: () => backup,
    next: planNext(run, { hasBackup: true }),
  });
}

/** A policy's jobs follow each other in one trace: backup, then verify or test, then prune. */
function planNext({ job, cache, clock }: JobRun, { hasBackup = false } = {}): readonly BackupJob[] {
  const view = cache.snapshot();
  const { project, target, targetId, policy, vm, vmId, backupId } = job;
  const verify = view.object(backupPolicyKind, project, policy)?.spec.verify;
  if (verify === undefined || job.kind === "prune" || job.kind === "scrub") return [];
  // A recovered store may end this job again. A test with the ID of a forgotten one would get that one's VM and disks.
  const id = jobIdOf(project, `after ${job.id} ${clock.now()}`);
  const created = job.created && { ...job.created, time: timeToMessage(clock.now()) };
  const sequence = nextSequence(view.backups, project, clock.now());
  const common = { id, project, target, targetId, policy, created, sequence };
  if (hasBackup && verify === "boot" && !backsUpVolume(job))
    return [newJob({ ...common, kind: "test", vm, vmId, backupId, restore: testOf(id, vm) })];
  // A single volume has no VM that could boot.
  if (hasBackup && verify !== "none") return [newJob({ ...common, kind: "verify", vm, vmId, backupId })];
  const isPlanned = view.backups.activeJobs
    .values()
    .some((other) => other.kind === "prune" && other.targetId === targetId && other.state === BackupJobState.WAITING);
  return isPlanned ? [] : [newJob({ ...common, kind: "prune" })];
}

async function verifyData(run: JobRun): Promise<void> {
  const { archive, job } = run;
  await withProgress(run, "reads all data", async (access, call) => {
    const { id, parts } = await archive.get(access, job.backupId, call);
    await archive.restore(access, { id, parts: parts.map(({ name }) => ({ name, to: { kind: "nowhere" } })) }, call);
  });
  const dataCheck = create(BackupCheckSchema, { time: timeToMessage(run.clock.now()) });
  await succeed(run, `all data of backup ${job.backupId} is intact`, {
    backup: (listed) => listed && { ...listed, dataCheck },
    next: planNext(run),
  });
}

async function prune(run: JobRun): Promise<void> {
  const target = targetOf(run);
  // The copy of the list may still have a newer backup that is gone, in whose favour the last good one would expire.
  await run.catalog.refresh(target, run.signal);
  const { problem = "" } = run.cache.snapshot().backups.listings.get(run.job.targetId) ?? {};
  if (problem !== "") {
    const hint = `\`blixard backup target get ${run.job.target}\` shows its settings.`;
    throw new BlixardError("BACKUP_TARGET_UNAVAILABLE", `the target cannot be read: ${problem}`, { hint });
  }
  const present = run.present();
  if (present === undefined) throw new BlixardError("NOT_LEADER", "this node has stopped leading");
  const expired = planExpiredBackups(run.cache.snapshot(), target, present);
  if (expired.length > 0) {
    await withProgress(run, "deletes expired backups", (access, call) => run.archive.delete(access, expired, call));
    await run.catalog.refresh(target, run.signal);
  }
  await succeed(
    run,
    `${expired.length} ${expired.length === 1 ? "backup has" : "backups have"} expired; ${await freeSpace(run)}`,
  );
}

async function freeSpace(run: JobRun): Promise<string> {
  const { freedBytes, isComplete, keptBytes } = await withProgress(run, "frees space", (access, call) =>
    run.archive.prune(access, call),
  );
  const rest = isComplete ? "" : ". The target is in use, so the next prune frees the rest";
  const kept =
    keptBytes === undefined ? "" : `. The bucket keeps ${approximateSize(keptBytes)} as old versions, ${WHY_KEPT}`;
  return `${approximateSize(freedBytes)} freed${kept}${rest}`;
}
