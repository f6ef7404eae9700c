/**
 * The steps of a fill. Its record says what it has stopped, so every way to its end starts that again.
 *
 *   stop the users ─► one restore job for each volume ─► start the users ─► succeeded, or failed
 *         └───────────────┴─ a failure, or a cancellation ──┘
 */
import { create } from "@bufbuild/protobuf";
import {
  type BackupFill,
  type BackupJob,
  BackupReferenceSchema,
  type FilledVolume,
  type FillUser,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { hasEnded, isDecided, nextSequence } from "#kinds/declared/backup/backup-records.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { mayPass } from "../apply/run/write-steps.ts";
import { jobIdOf } from "./backup-environment.ts";
import { createFinder } from "./backup-finder.ts";
import { startUser, stopUser } from "./fill-users.ts";
import { changeJob, type JobRun, report, succeed, waitFor } from "./job-run.ts";
import { planRestoreOfFill } from "./plan-fill.ts";

/** Each is watched until it has stopped, or works again. */
const CONCURRENT_USERS = 64;
const MAXIMUM_PROBLEMS = 10;
const MAXIMUM_TEXT_LENGTH = 512;

export async function fillVolumes(run: JobRun): Promise<void> {
  if (fillOf(run).volumes[0]?.jobId === "") await stopUsers(run);
  // Restores that run at the same time could not both replace one secret.
  for (const index of fillOf(run).volumes.keys()) {
    if (volumeOf(run, index).jobId === "") await beginRestore(run, index);
    if (run.job.failure === undefined) await awaitRestore(run, index, run.signal);
    if (run.job.failure !== undefined) return;
  }
  await startUsers(run);
  const { volumes, problems } = fillOf(run);
  if (problems.length === 0) return succeed(run, `these are filled: ${volumes.map(({ name }) => name).join(", ")}`);
  throw new BlixardError("VM_FAILED", "the volumes are filled, but not everything runs again", {
    hint: "`blixard problems` says what is wrong now, and `blixard logs NAME` has the output of a guest.",
  });
}

/** Call it when the job has a failure. Resolves with a sentence for each user that does not run again. */
export async function abandonFill(run: JobRun): Promise<readonly string[]> {
  const index = fillOf(run).volumes.findIndex(({ jobId, result }) => jobId !== "" && result === "");
  if (index !== -1 && !fillOf(run).isStarting) {
    const cancel = (job: BackupJob): BackupJob => (isDecided(job) ? job : { ...job, failure: run.job.failure });
    await run.repository.change(run.term, volumeOf(run, index).jobId, { job: cancel });
    // Until then, the name of the volume may stand for an incomplete one.
    await awaitRestore(run, index, run.term.signal);
  }
  await startUsers(run);
  return fillOf(run).problems;
}

/** A database stops after its clients. */
async function stopUsers(run: JobRun): Promise<void> {
  let stoppedCount = 0;
  for (const stage of stagesOf(fillOf(run).users).toReversed()) {
    stoppedCount += stage.length;
    if (stoppedCount < fillOf(run).stoppedCount) continue;
    await reportFill(run, { stoppedCount }, `stops ${titleOfStage(stage)}`);
    await forEachConcurrently(stage, CONCURRENT_USERS, (user) => stopUser(run, user));
  }
}

async function startUsers(run: JobRun): Promise<void> {
  const { users, stoppedCount } = fillOf(run);
  for (const stage of stagesOf(users.slice(users.length - stoppedCount))) {
    await reportFill(run, { isStarting: true }, `starts ${titleOfStage(stage)}`);
    const found: (string | undefined)[] = [];
    await forEachConcurrently(stage.entries(), CONCURRENT_USERS, async ([index, user]) => {
      found[index] = await tryToStart(run, user);
    });
    const problems = [...fillOf(run).problems, ...found.filter((each) => each !== undefined)];
    const changes = {
      stoppedCount: fillOf(run).stoppedCount - stage.length,
      problems: problems.slice(0, MAXIMUM_PROBLEMS),
    };
    await reportFill(run, changes, run.job.message);
  }
}

/** One that does not start must not leave the others stopped. Resolves with its problem. */
async function tryToStart(run: JobRun, user: FillUser): Promise<string | undefined> {
  const why = await startUser(run, user).catch((error: unknown) => {
    const failure = toBlixardError(error);
    if (mayPass(failure) || run.term.signal.aborted) throw error;
    return failure.message;
  });
  return why === undefined
    ? undefined
    : `${titleOfObject(user)} does not run again: ${why}`.slice(0, MAXIMUM_TEXT_LENGTH);
}

/** The users with volumes are one stage, and their clients the next. Those of a stage stop and start together. */
function stagesOf(users: readonly FillUser[]): readonly (readonly FillUser[])[] {
  return [...Map.groupBy(users, ({ mounts }) => mounts.length > 0).values()];
}

function titleOfStage(stage: readonly FillUser[]): string {
  const title = titleOfObject(stage[0] as FillUser);
  return stage.length === 1 ? title : `${title} and ${stage.length - 1} more`;
}

async function beginRestore(run: JobRun, index: number): Promise<void> {
  const { cache, clock, signal } = run;
  const { project, sourceProject, created } = run.job;
  const { name: volume, backupId, target } = volumeOf(run, index);
  // A recovered store may repeat this step. A restore with the ID of a forgotten one would get that one's disks.
  const id = jobIdOf(project, `volume ${index} of ${run.job.id} ${clock.now()}`);
  const { keptSecrets } = fillOf(run);
  const planning = { cache, finder: createFinder(run), project, sourceProject, keptSecrets, signal };
  const backup = create(BackupReferenceSchema, { name: backupId, target });
  const restore = {
    ...(await planRestoreOfFill(planning, id, { volume, backup }, { preview: false })),
    created: created && { ...created, time: timeToMessage(clock.now()) },
    sequence: nextSequence(cache.snapshot().backups, project, clock.now()),
  };
  const begun = { fill: withVolume(run, index, { jobId: id }), message: `job ${id} restores volume ${volume}` };
  await changeJob(run, { job: (job) => (job.failure ? job : { ...job, ...begun }), next: [restore] });
}

/** The fill gets its result, or its failure. */
async function awaitRestore(run: JobRun, index: number, signal: AbortSignal): Promise<void> {
  const { name, jobId, result } = volumeOf(run, index);
  if (result !== "") return;
  const { restore } = await waitFor(run, signal, ({ backups }) => {
    const job = backups.jobs.get(jobId);
    return job === undefined || hasEnded(job) ? { restore: job } : undefined;
  });
  if (restore === undefined) {
    if (run.job.failure !== undefined) return;
    throw new BlixardError("BACKUP_INTERRUPTED", `the result of the restore of volume ${name} is no longer known`, {
      hint: "Fill the volumes again.",
    });
  }
  const { failure, message } = restore;
  if (failure !== undefined) return changeJob(run, { job: (job) => (job.failure ? job : { ...job, failure }) });
  await report(run, { fill: withVolume(run, index, { result: message.slice(0, MAXIMUM_TEXT_LENGTH) }) });
}

function reportFill(run: JobRun, changes: Partial<BackupFill>, message: string): Promise<void> {
  return report(run, { fill: { ...fillOf(run), ...changes }, message });
}

function withVolume(run: JobRun, index: number, changes: Partial<FilledVolume>): BackupFill {
  return { ...fillOf(run), volumes: fillOf(run).volumes.with(index, { ...volumeOf(run, index), ...changes }) };
}

function volumeOf(run: JobRun, index: number): FilledVolume {
  return fillOf(run).volumes[index] as FilledVolume;
}

function fillOf({ job }: JobRun): BackupFill {
  if (job.fill === undefined) throw new BlixardError("STORE_CORRUPT", `job ${job.id} does not say what to fill`);
  return job.fill;
}
