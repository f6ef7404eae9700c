/**
 * Creates the jobs of policies, and runs all jobs. A job takes minutes or hours, so a pass only begins it. Its state is
 * in the store, and the next leader continues it.
 */
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { backupSchedule } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { backupJobsOf, lastTurnMs } from "#kinds/declared/backup/policy-subjects.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { BACKUP_JOBS } from "#kinds/backup-view.ts";
import { hasEnded, kindOfJob, newest, nextSequence } from "#kinds/declared/backup/backup-records.ts";
import type { Present } from "#model/measured-time.ts";
import { nextRunMs } from "#model/schedule.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import type { Timekeeper } from "../loop/expiry.ts";
import {
  joinOutcomes,
  nothingDone,
  outcomeOfBatch,
  type PassOutcome,
  type ReconcilePass,
  type Reconciler,
} from "../loop/reconciler.ts";
import type { BackupCatalog } from "./backup-catalog.ts";
import { type BackupEnvironment, type JobEnvironment, jobIdOf, newJob } from "./backup-environment.ts";
import { observeBackups } from "./backup-metrics.ts";
import { subjectOfVm, subjectOfVolume } from "./plan-backup.ts";
import { planDueSubjects, planForgottenJobs, planForgottenTests, planRunningJobs } from "./plan-jobs.ts";
import { planScrubs } from "./plan-scrubs.ts";
import { ignoreRefusal } from "./restored-volumes.ts";
import { runJob } from "./run-job.ts";
import { deleteRestoredVm } from "./run-restore.ts";

export interface BackupReconcilerOptions extends BackupEnvironment, Pick<Timekeeper, "present"> {
  readonly catalog: BackupCatalog;
  /** Returns undefined until the node's API has started. */
  readonly jobs: () => JobEnvironment | undefined;
}

const REFRESH_INTERVAL_MS = 900_000;
/** A target that cannot be read is tried more often, so that its status and its alert soon show that it works again. */
const PROBLEM_INTERVAL_MS = 60_000;
const RETRY_MS = 1_000;
const START_MS = 200;
const PERIOD_MS = 15_000;

export function createBackupReconciler(options: BackupReconcilerOptions): Reconciler {
  const { cache, catalog, clock, present, repository, telemetry } = options;
  /** Cancels the job's steps. */
  const running = new Map<string, AbortController>();
  /** The key is the ID and the generation of a target. */
  let refreshedMs = new Map<string, number>();
  let nextRunAtMs = Infinity;
  let metrics: Disposable | undefined;

  function keepRunning(environment: JobEnvironment, term: LeaderTerm, first: BackupJob): void {
    const cancelled = new AbortController();
    running.set(first.id, cancelled);
    const signal = AbortSignal.any([term.signal, cancelled.signal]);
    const run = { ...environment, catalog, present, term, signal, job: first };
    const kind = kindOfJob(first);
    const isActive = (): boolean => !hasEnded(run.job) && cache.snapshot().backups.activeJobs.has(first.id);
    const warning = "a backup job was interrupted; retrying";
    const subject = `job ${first.id}`;
    const task = { name: "backup_job", subject, warning, clock, backoff: RETRY_MS, signal: term.signal } as const;
    async function runUntilEnded(): Promise<void> {
      while (kind !== undefined && isActive()) {
        await runJob(run, kind);
        if (hasEnded(run.job) || !(await pause(clock, RETRY_MS, term.signal))) return;
      }
    }
    telemetry.tasks.run(task, () =>
      telemetry.tasks.retry(task, runUntilEnded).finally(() => {
        if (running.get(first.id) === cancelled) running.delete(first.id);
      }),
    );
  }

  function runJobs(environment: JobEnvironment, term: LeaderTerm, view: StoreView): void {
    for (const job of planRunningJobs(view, new Set(running.keys()), clock.now())) {
      if (!running.has(job.id)) keepRunning(environment, term, job);
      else if (job.failure !== undefined)
        running.get(job.id)?.abort(new BlixardError("CANCELLED", job.failure.message));
    }
  }

  function refreshTargets(term: LeaderTerm, view: StoreView): void {
    const earlier = refreshedMs;
    refreshedMs = new Map();
    for (const target of view.objects(backupTargetKind)) {
      const { id, generation } = target.metadata;
      const key = `${id}/${generation}`;
      const nowMs = clock.monotonicMs();
      const intervalMs = view.backups.listings.get(id)?.problem === "" ? REFRESH_INTERVAL_MS : PROBLEM_INTERVAL_MS;
      const lastMs = earlier.get(key) ?? -Infinity;
      const isDue = nowMs >= lastMs + intervalMs;
      refreshedMs.set(key, isDue ? nowMs : lastMs);
      if (!isDue) continue;
      const warning = "the list of a backup target could not be stored";
      const subject = `target ${target.metadata.name}`;
      const task = { name: "backup_list", subject, warning, signal: term.signal } as const;
      telemetry.tasks.run(task, () => catalog.refresh(target, term.signal));
    }
  }

  return {
    name: "backup",
    kinds: [BACKUP_JOBS, backupTargetKind.name, backupPolicyKind.name],
    async reconcile(pass) {
      const { term, view, objectIds } = pass;
      const environment = options.jobs();
      const now = present();
      if (environment === undefined || now === undefined || objectIds?.size === 0) return nothingDone;
      metrics ??= telemetry.tracing.run(undefined, () => observeBackups(options));
      runJobs(environment, term, view());
      // Jobs change all the time, and the rest looks at all VMs.
      if (objectIds?.values().every((id) => view().backups.jobs.has(id)) === true) return nothingDone;
      refreshTargets(term, view());
      const nowMs = clock.now();
      const policies = view().objects(backupPolicyKind);
      nextRunAtMs = policies.reduce((least, { spec }) => Math.min(least, nextRunMs(spec, nowMs)), Infinity);
      const due = [...dueJobs(options, view(), nowMs), ...planScrubs(view(), nowMs)];
      const scheduled = outcomeOfBatch("scheduled", await repository.add(term, due));
      return joinOutcomes([scheduled, await tidyUp(environment, pass, now)]);
    },
    lookAgainAfterMs: () => (metrics === undefined ? START_MS : Math.min(nextRunAtMs - clock.now(), PERIOD_MS)),
    termEnded() {
      running.clear();
      refreshedMs.clear();
      metrics?.[Symbol.dispose]();
      metrics = undefined;
    },
  };
}

function dueJobs({ telemetry }: BackupEnvironment, view: StoreView, nowMs: number): readonly BackupJob[] {
  return [...view.objects(backupPolicyKind)].flatMap((policy) => {
    const { id: policyId, project, name } = policy.metadata;
    const { target } = policy.spec;
    const targetId = view.object(backupTargetKind, project, target)?.metadata.id ?? "";
    const { runMs, subjects } = planDueSubjects(view, policy, nowMs);
    const sequence = nextSequence(view.backups, project, nowMs);
    return subjects.map((subject) => {
      const attributes = { ...intentAttributes(subject), "blixard.backup.policy": name };
      if (lastTurnMs(view, policy, subject, nowMs) === -Infinity) {
        const message =
          "the last run of a backup policy is dated in the future, so a clock is or was wrong; backing up now";
        telemetry.logger.warn(message, attributes);
      }
      const span = telemetry.tracing.startSpan(backupSchedule, { attributes, parent: null });
      span.end();
      const { traceId, spanId, sampled } = span.context;
      const created = { time: timeToMessage(nowMs), caller: `policy ${name}`, trace: { traceId, spanId, sampled } };
      // A clock that was ahead has already used the time of this run.
      const previousId = newest(backupJobsOf(view, policy, subject))?.id ?? "";
      const id = jobIdOf(project, `${policyId} ${subject.id} ${runMs} ${previousId}`);
      const cause = { policy: name, policyId, created, sequence };
      const content = subject.kind === "vm" ? subjectOfVm(subject.vm.intent) : subjectOfVolume(subject.volume);
      return newJob({ id, project, kind: "backup", target, targetId, ...content, ...cause });
    });
  });
}

/** An earlier leader's request may have created a VM after its job has ended, and a recovered store may forget a test. */
async function tidyUp(environment: JobEnvironment, { term, view }: ReconcilePass, now: Present): Promise<PassOutcome> {
  const { repository } = environment;
  const leftovers = view()
    .intents.values()
    .map(({ value }) => value)
    .filter((intent) => intent.restoreJobId !== undefined && !isBeingDeleted(intent))
    .filter(({ restoreJobId = "" }) => !view().backups.activeJobs.has(restoreJobId));
  for (const intent of leftovers.toArray()) await deleteRestoredVm(environment, intent, term.signal);
  for (const { id: item, project } of planForgottenTests(view()))
    await environment.trash.purge({ item, project, caller: "forgotten backup test" }, term.signal).catch(ignoreRefusal);
  const { inTargets, listings } = view().backups;
  const known = new Set([...inTargets.keys(), ...listings.keys()]);
  const gone = [...known].filter((id) => view().objectById(backupTargetKind, id) === undefined);
  return joinOutcomes([
    outcomeOfBatch("forgotten targets", await repository.forgetTargets(term, gone)),
    outcomeOfBatch("forgotten jobs", await repository.forgetJobs(term, planForgottenJobs(view(), now))),
  ]);
}
