/** Accepts users' requests about backups. Each one becomes a job, which the leader runs. */
import { create } from "@bufbuild/protobuf";
import type { BackupSettings } from "#gen/api/blixard/node/v1/backup_pb.ts";
import {
  type Backup,
  type BackupJob,
  type BackupReference,
  BackupReferenceSchema,
  type BackupRestore,
  BackupRestoreSchema,
  type RestoreBackupRequest,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { backupAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { atMost } from "#base/waiting.ts";
import { accessOf } from "#kinds/declared/backup/backup-target.ts";
import { type BackupJobKind, hasEnded, isOfVolume, nextSequence } from "#kinds/declared/backup/backup-records.ts";
import { statusOfVolume, userOf } from "#kinds/declared/volume.ts";
import { allRights, hasRight, requireRight } from "#model/access/principal.ts";
import { describe, invalid, isObjectId, parseVmName } from "#model/names.ts";
import { projectOption } from "#model/project.ts";
import { resourcesOfVm } from "#model/cluster/vm-resources.ts";
import { checkHolding } from "#store/cache/check-quota.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { admit } from "../admission.ts";
import { changeOf } from "../objects/object-admission.ts";
import type { OperationSource, Request } from "../request.ts";
import { refuseWhileRestored } from "../vm/operation-legality.ts";
import type { BackupCatalog } from "./backup-catalog.ts";
import { type BackupEnvironment, jobIdOf, newJob } from "./backup-environment.ts";
import { findVolume } from "./detached-volumes.ts";
import {
  findBackup,
  findNamedVolume,
  findTarget,
  findTargets,
  findUnreadableRival,
  findVmWithDisks,
  listUnreadable,
} from "./find-backup.ts";
import { subjectOfVm, subjectOfVolume } from "./plan-backup.ts";
import { describeChanges, type NameChoices, planNames } from "./plan-names.ts";
import { checkRestore, hasNoVm, readSettings, requireVmSettings, type Settings, testOf } from "./plan-restore.ts";
import { planSecrets } from "./plan-secrets.ts";
import { describeGrants } from "./restore-grants.ts";
import { failureOf } from "./run-job.ts";

type InProject = Request & { readonly project: string; readonly signal: AbortSignal };
type WithBackup = InProject & { readonly backup?: BackupReference | undefined };
type RestoreOptions = Pick<RestoreBackupRequest, "name" | "stopped" | "network" | "anywhere" | "volume"> & NameChoices;

/** Every method throws BlixardError INVALID_ARGUMENT, OBJECT_NOT_FOUND, BACKUP_*, OPERATION_ID_REUSED, STORE_*. */
export interface BackupRequests {
  create(request: InProject & { readonly vm: string; readonly target: string }): Promise<BackupJob>;
  /** @throws BlixardError also as `checkRestore` and `planNames` */
  restore(request: WithBackup & RestoreOptions): Promise<BackupJob>;
  verify(request: WithBackup & { readonly boot: boolean }): Promise<BackupJob>;
  delete(request: InProject & { readonly name: string; readonly target: string }): Promise<BackupJob>;
  prune(request: InProject & { readonly name: string }): Promise<BackupJob>;
  cancel(request: InProject & { readonly name: string }): Promise<BackupJob>;
  /** Reads the targets if the store's copy of their lists lacks the backup. */
  find(request: WithBackup): Promise<Backup>;
  /** Reads one target of the project, or all. Resolves with the problems. */
  refresh(project: string, target: string, signal: AbortSignal): Promise<readonly string[]>;
}

export interface BackupRequestsOptions extends BackupEnvironment, Pick<OperationSource, "newOperationId"> {
  readonly catalog: BackupCatalog;
}

type JobFields = Omit<Parameters<typeof newJob>[0], "kind">;

/** A list may be out of date if it says so. A restore must not choose from such a list, so it waits. */
const LIST_PATIENCE_MS = 15_000;
/** This limits the jobs of users in each project. Policies have at most one for each VM. */
const MAXIMUM_ACTIVE_JOBS = 200;

export function createBackupRequests(options: BackupRequestsOptions): BackupRequests {
  const { cache, repository } = options;
  const { find, read, refresh } = createFinder(options);
  const view = (): StoreView => cache.snapshot();

  return {
    create: (request) =>
      submit(options, "backup", request, { vm: request.vm, target: request.target }, async () => {
        const subject = planSubject(view(), request.vm, request.project);
        const { metadata } = findTarget(view(), request.project, request.target);
        return { ...subject, target: metadata.name, targetId: metadata.id };
      }),
    restore(request) {
      const { name, stopped, network, anywhere, volume, volumeNames, replaceVolumes, signal } = request;
      const renamed = Object.entries(volumeNames).map(String).toSorted();
      const choices = { renamed, replaceVolumes, ...(request.replaceSecrets && { replaceSecrets: true }) };
      const content = { ...contentOf(request), name, stopped, network, anywhere, volume, ...choices };
      const plan = async (): Promise<JobFields> => fieldsOf(await find(request));
      return submit(options, "restore", request, content, plan, async (job) => {
        const settings = readSettings(await read(job, job.backupId, signal));
        const hasVm = volume === "" && settings.spec !== undefined;
        const restore = hasVm
          ? planVmRestore(view(), job, requireVmSettings(settings), request)
          : planVolumeRestore(view(), job, settings, request);
        return { ...job, restore: { ...restore, changes: describeChanges(view(), { ...job, restore }, settings) } };
      });
    },
    verify: (request) =>
      submit(options, request.boot ? "test" : "verify", request, contentOf(request), async (jobId) => {
        const backup = await find(request);
        if (request.boot && isOfVolume(backup)) throw hasNoVm();
        return { ...fieldsOf(backup), ...(request.boot && { restore: testOf(jobId, backup.vm) }) };
      }),
    delete: ({ name, target, ...request }) =>
      submit(options, "delete", request, { name, target }, async () => {
        if (request.principal !== undefined) requireRight(request.principal, "delete-backups", "name");
        const backup = await find({ ...request, backup: create(BackupReferenceSchema, { name, target }) }).catch(
          // A damaged backup is not listed, and stops all pruning until it is deleted.
          (error: unknown) =>
            listUnreadable(view(), request.project, target).find(({ id }) => id === name) ?? Promise.reject(error),
        );
        if (backup.id !== name) throw invalid("name", "this is the name of a VM", "Give the ID of one backup.");
        const user = view()
          .backups.activeJobs.values()
          .find((job) => job.targetId === backup.targetId && job.backupId === name);
        if (user === undefined) return fieldsOf(backup);
        throw new BlixardError("OBJECT_IN_USE", `a job to ${user.kind} uses backup ${name}`, {
          hint: `Wait for it: \`blixard backup job wait ${user.id}\`.`,
        });
      }),
    prune: (request) =>
      submit(options, "prune", request, { name: request.name }, async () => {
        const { metadata } = findTarget(view(), request.project, request.name);
        return { target: metadata.name, targetId: metadata.id };
      }),
    async cancel(request) {
      const { name, project, signal } = request;
      if (!isObjectId(name)) throw jobNotFound(name, project);
      return admit(options, request, signal, {
        action: "cancel backup job",
        content: { name },
        span: backupAdmit,
        attributes: () => ({ "blixard.backup.job.id": name }),
        write(operation) {
          const failure = failureOf(new BlixardError("CANCELLED", `${operation.caller} has cancelled the job`));
          const plan = async (current: BackupJob | undefined): Promise<BackupJob> => {
            if (current?.project !== project) throw jobNotFound(name, project);
            if (current.policy !== "" && request.principal !== undefined)
              requireRight(request.principal, "delete-backups", "name", "cancel the jobs of a backup policy");
            const isDecided =
              hasEnded(current) || current.failure !== undefined || current.restore?.isComplete === true;
            return isDecided ? current : { ...current, failure };
          };
          return repository.request({ what: `cancel job ${name}`, operation, jobId: name }, plan, { signal });
        },
      });
    },
    find,
    refresh: (project, target, signal) => refresh(project, target, signal, LIST_PATIENCE_MS),
  };
}

async function submit(
  options: BackupRequestsOptions,
  kind: BackupJobKind,
  request: InProject,
  content: object,
  plan: (jobId: string) => Promise<JobFields>,
  complete?: (job: BackupJob) => Promise<BackupJob>,
): Promise<BackupJob> {
  const { project, signal } = request;
  return admit(options, request, signal, {
    action: `backup job ${kind}`,
    content,
    span: backupAdmit,
    attributes: () => ({ "blixard.backup.job.kind": kind }),
    write(operation) {
      // If the ID followed from the caller's operation ID, the caller could choose that of a policy's next backup.
      const id = jobIdOf(project, options.newOperationId());
      const planJob = async (): Promise<BackupJob> => {
        requireRoom(options.cache.snapshot(), project);
        const sequence = nextSequence(options.cache.snapshot().backups, project, operation.timeMs);
        const planned = newJob({ ...(await plan(id)), id, project, kind, sequence, created: changeOf(operation) });
        return (await complete?.(planned)) ?? planned;
      };
      // A project at its quota must be able to free room.
      const addsRecords = kind !== "delete" && kind !== "prune";
      const checkHoldings = kind === "backup" ? requireBackupRoom : undefined;
      const begin = { what: `begin a job to ${kind}`, operation, jobId: id, addsRecords, checkHoldings };
      return options.repository.request(begin, planJob, { signal });
    },
  });
}

/** Finds backups in the store's copy of the lists, and reads the targets where that is not enough. */
function createFinder({ archive, cache, catalog, clock }: BackupRequestsOptions) {
  const view = (): StoreView => cache.snapshot();

  async function refresh(project: string, name: string, signal: AbortSignal, patienceMs?: number) {
    const problems = findTargets(view(), project, name).map(async (target) => {
      const done = catalog.refresh(target, signal).then(() => true);
      const isDone = await (patienceMs === undefined ? done : atMost(clock, patienceMs, done));
      const { problem = "", unreadable = [] } = view().backups.listings.get(target.metadata.id) ?? {};
      const why = isDone ? problem : "it is still being read";
      const texts = [
        ...(why ? [`its list may be out of date: ${why}`] : []),
        ...unreadable.map((text) => `backup ${text}`),
      ];
      return texts.map((text) => `target ${target.metadata.name}: ${text}`);
    });
    return (await Promise.all(problems)).flat();
  }

  async function find({ project, signal, backup = create(BackupReferenceSchema) }: WithBackup): Promise<Backup> {
    // Only the target knows which backup of a VM is the newest.
    const isKnown = findTargets(view(), project, backup.target).some(({ metadata }) =>
      view().backups.inTargets.get(metadata.id)?.has(backup.name),
    );
    const problems = isKnown ? [] : await refresh(project, backup.target, signal);
    const unreadable = listUnreadable(view(), project, backup.target).find(({ id }) => id === backup.name);
    // Only the target has the exact error.
    if (unreadable !== undefined) await read(unreadable, unreadable.id, signal);
    const found = findBackup(view(), project, backup, problems);
    const rival = findUnreadableRival(view(), backup, found);
    if (rival === undefined) return found;
    await read(rival, rival.id, signal).catch((cause: unknown) => {
      const message = `the newest backup of ${found.vm} may be ${rival.id}, which cannot be read`;
      const hint = `To use the newest one that can be read, give its ID: ${found.id}.`;
      throw new BlixardError(toBlixardError(cause).code, message, { cause, hint });
    });
    throw new BlixardError("BACKUP_NOT_FOUND", `the newest backup of ${found.vm} may be one that is not listed`, {
      hint: `\`blixard backup target get ${rival.target}\` says why. To use the newest listed one, give its ID: ${found.id}.`,
    });
  }

  function read({ project, target }: Pick<Backup, "project" | "target">, id: string, signal: AbortSignal) {
    return archive.get(accessOf(findTarget(view(), project, target).spec, project), id, { signal });
  }

  return { find, read, refresh };
}

function planSubject(view: StoreView, name: string, project: string): JobFields {
  const volume = findNamedVolume(view, name, project);
  if (volume !== undefined && userOf(view, volume) === undefined) {
    const { state } = statusOfVolume(view, volume);
    if (state === "empty" || state === "lost")
      throw invalid(
        "vm",
        `volume ${name} is ${state}, so it has no data to back up`,
        "Name a VM, or a volume with data.",
      );
    return subjectOfVolume(volume);
  }
  const { intent } = findVmWithDisks(view, name, project);
  refuseWhileRestored("back up", intent);
  return subjectOfVm(intent);
}

function planVmRestore(
  view: StoreView,
  job: BackupJob,
  settings: Settings,
  request: InProject & RestoreOptions,
): BackupRestore {
  const { project, stopped, network, anywhere, principal } = request;
  const name = parseVmName(request.name || job.vm);
  const rights = allRights.filter((right) => principal === undefined || hasRight(principal, right));
  const besideOriginal = [job.vmId, job.vm].some((vm) => view.findVm(vm, project) !== undefined);
  const secrets = planSecrets(view, job, settings, request.replaceSecrets);
  const asked = create(BackupRestoreSchema, { name, stopped, network, anywhere, rights, besideOriginal, ...secrets });
  checkRestore(view, { ...job, restore: asked }, settings);
  const restore = { ...asked, ...planNames(view, { ...job, restore: asked }, settings, request) };
  return { ...restore, grants: describeGrants(view, { ...job, restore }, settings) };
}

function planVolumeRestore(
  view: StoreView,
  job: BackupJob,
  settings: BackupSettings,
  request: RestoreOptions,
): BackupRestore {
  const original = request.volume || job.vm;
  const volumeNames = { [original]: request.name || original, ...request.volumeNames };
  if (Object.keys(volumeNames).length > 1)
    throw invalid("volumeNames", `only volume ${describe(original)} is restored`, "Give its new name with --as.");
  const restore = create(BackupRestoreSchema, planSecrets(view, job, settings, request.replaceSecrets));
  return { ...restore, ...planNames(view, { ...job, restore }, settings, { ...request, volumeNames }) };
}

function contentOf({ backup }: WithBackup): object {
  return { backup: backup?.name, target: backup?.target, timeMs: timeFromMessage(backup?.time) };
}

function fieldsOf({ id, vm, vmId, target, targetId }: Backup): JobFields {
  return { backupId: id, vm, vmId, target, targetId };
}

function requireRoom(view: StoreView, project: string): void {
  const own = view.backups.activeJobs.values().filter((job) => job.project === project && job.policy === "");
  if (own.toArray().length < MAXIMUM_ACTIVE_JOBS) return;
  throw new BlixardError("TOO_MANY_REQUESTS", `${MAXIMUM_ACTIVE_JOBS} backup jobs have not ended yet`, {
    hint: "Wait for some of them. `blixard backup job list` shows them.",
  });
}

/** Backups that are not written yet count too. Policies never ask, so a quota ends nobody's protection. */
function requireBackupRoom(view: StoreView, { project, vm, vmId: subjectId }: BackupJob): void {
  const subject = `${view.vm(subjectId) === undefined ? "volume" : "VM"} ${vm}`;
  const bytesOf = (id: string): number => {
    const found = view.vm(id);
    return found === undefined
      ? Number(findVolume(view, project, id)?.spec.sizeBytes ?? 0)
      : resourcesOfVm(found).diskBytes;
  };
  const begun = view.backups.activeJobs.values().filter((job) => job.project === project && job.kind === "backup");
  const bytes = begun.reduce((sum, { vmId }) => sum + bytesOf(vmId), bytesOf(subjectId));
  checkHolding(view, { project, title: `a backup of ${subject}` }, "backupBytes", bytes);
}

export function jobNotFound(id: string, project: string): BlixardError {
  return new BlixardError("OBJECT_NOT_FOUND", `there is no backup job ${describe(id)}`, {
    field: "name",
    hint: `\`blixard backup job list${projectOption(project)}\` shows the IDs of those that exist.`,
  });
}
