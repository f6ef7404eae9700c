/** Accepts users' requests about backups. Each one becomes a job, which the leader runs. */
import { create } from "@bufbuild/protobuf";
import {
  type Backup,
  type BackupJob,
  type BackupReference,
  BackupReferenceSchema,
  type FillVolumesRequest,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { backupAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { type BackupJobKind, isDecided, isOfVolume, nextSequence } from "#kinds/declared/backup/backup-records.ts";
import { accessOf } from "#kinds/declared/backup/backup-target.ts";
import { statusOfVolume, userOf } from "#kinds/declared/volume.ts";
import { requireRight, requireRole } from "#model/access/principal.ts";
import { describe, invalid, isObjectId } from "#model/names.ts";
import { projectNotFound } from "#model/not-found.ts";
import { parseProjectName, projectOption } from "#model/project.ts";
import { resourcesOfVm } from "#model/cluster/vm-resources.ts";
import { checkHolding } from "#store/cache/check-quota.ts";
import { findVm } from "#store/cache/find.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { admit } from "../admission.ts";
import { changeOf } from "../objects/object-admission.ts";
import type { OperationSource, Request } from "../request.ts";
import { refuseWhileRestored } from "../vm/operation-legality.ts";
import type { BackupCatalog } from "./backup-catalog.ts";
import { type BackupEnvironment, jobIdOf, newJob } from "./backup-environment.ts";
import { type BackupFinder, createFinder } from "./backup-finder.ts";
import { findVolume, hasData } from "./detached-volumes.ts";
import { findNamedVolume, findTarget, listUnreadable } from "./find-backup.ts";
import { subjectOfVm, subjectOfVolume } from "./plan-backup.ts";
import { planFill } from "./plan-fill.ts";
import { planRequestedRestore, type RestoreOptions } from "./plan-requested-restore.ts";
import { hasNoVm, readSettings, testOf } from "./plan-restore.ts";
import { type Consent, requireConsent } from "./plan-secrets.ts";
import { failureOf } from "./run-job.ts";

type InProject = Request & { readonly project: string; readonly signal: AbortSignal };
type WithBackup = InProject & { readonly backup?: BackupReference | undefined };
type FillRequest = InProject & Pick<FillVolumesRequest, "volumes" | "sourceProject" | "keptSecrets"> & Consent;

/** Every method throws BlixardError INVALID_ARGUMENT, OBJECT_NOT_FOUND, BACKUP_*, OPERATION_ID_REUSED, STORE_*. */
export interface BackupRequests {
  create(request: InProject & { readonly vm: string; readonly target: string }): Promise<BackupJob>;
  /** @throws BlixardError also as `checkRestore` and `planNames` */
  restore(request: WithBackup & RestoreOptions): Promise<BackupJob>;
  /** @throws BlixardError also as `planFill` */
  fillVolumes(request: FillRequest): Promise<BackupJob>;
  verify(request: WithBackup & { readonly boot: boolean }): Promise<BackupJob>;
  delete(request: InProject & { readonly name: string; readonly target: string }): Promise<BackupJob>;
  prune(request: InProject & { readonly name: string }): Promise<BackupJob>;
  cancel(request: InProject & { readonly name: string }): Promise<BackupJob>;
  /** See `Archive.removeIfEmpty`. */
  clear(project: string, target: string, signal: AbortSignal): Promise<{ readonly isRemoved: boolean }>;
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
export const MAXIMUM_ACTIVE_JOBS = 200;

export function createBackupRequests(options: BackupRequestsOptions): BackupRequests {
  const { cache, repository } = options;
  const finder = createFinder(options);
  const { find, refresh } = finder;
  const view = (): StoreView => cache.snapshot();

  return {
    create: (request) =>
      submit(options, "backup", request, { vm: request.vm, target: request.target }, async () => {
        const subject = planSubject(view(), request.vm, request.project);
        const { metadata } = findTarget(view(), request.project, request.target);
        return { ...subject, target: metadata.name, targetId: metadata.id };
      }),
    restore: (request) => restore(options, finder, request),
    fillVolumes: (request) => fill(options, finder, request),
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
            return isDecided(current) ? current : { ...current, failure };
          };
          return repository.request({ what: `cancel job ${name}`, operation, jobId: name }, plan, { signal });
        },
      });
    },
    clear: async (project, target, signal) =>
      options.archive.removeIfEmpty(accessOf(findTarget(view(), project, target).spec, project), { signal }),
    find,
    refresh: (project, target, signal) => refresh(project, target, signal, LIST_PATIENCE_MS),
  };
}

async function restore(
  options: BackupRequestsOptions,
  finder: BackupFinder,
  request: WithBackup & RestoreOptions,
): Promise<BackupJob> {
  const { project, name, stopped, network, anywhere, volume, volumeNames, replaceVolumes, keptSecrets, signal } =
    request;
  const source = { ...request, project: chooseSource(options.cache.snapshot(), request) };
  const sourceProject = source.project === project ? "" : source.project;
  async function plan(id: string, created?: BackupJob["created"]): Promise<JobFields> {
    const found = await finder.findForRestore(source, volume);
    const fields = { ...fieldsOf(found.backup), sourceProject };
    const job = newJob({ ...fields, id, project, kind: "restore", created });
    const settings = readSettings(await finder.read({ ...job, project: source.project }, job.backupId, signal));
    const choices = { ...request, volume: found.volume };
    const planned = planRequestedRestore(options.cache.snapshot(), job, settings, choices);
    requireConsent(job, [{ ...job, restore: planned }], request);
    return { ...fields, restore: planned };
  }
  if (request.preview) return newJob({ ...(await plan("")), project, kind: "restore" });
  const renamed = Object.entries(volumeNames).map(String).toSorted();
  // Options that release 0.1.0 lacks count only if they are used, so that its requests can be repeated.
  const newer = {
    ...(request.replaceSecrets && { replaceSecrets: true }),
    ...(keptSecrets.length > 0 && { keptSecrets }),
    ...(sourceProject !== "" && { sourceProject }),
  };
  const content = {
    ...contentOf(request),
    name,
    stopped,
    network,
    anywhere,
    volume,
    renamed,
    replaceVolumes,
    ...newer,
  };
  return submit(options, "restore", request, content, plan);
}

async function fill(options: BackupRequestsOptions, finder: BackupFinder, request: FillRequest): Promise<BackupJob> {
  const { cache } = options;
  const { project, keptSecrets, signal } = request;
  const source = chooseSource(cache.snapshot(), request);
  const sourceProject = source === project ? "" : source;
  const plan = (id: string) => planFill({ cache, finder, project, sourceProject, keptSecrets, signal }, id, request);
  if (request.preview) return newJob({ ...(await plan("")), project, kind: "fill" });
  const volumes = request.volumes.map(({ volume, backup }) => JSON.stringify([volume, contentOf({ backup })]));
  return submit(options, "fill", request, { volumes, keptSecrets, sourceProject }, plan);
}

/** An operator of a project can read its data and secrets anyway, so this role also allows a copy of them. */
function chooseSource(
  view: StoreView,
  { project, sourceProject, principal }: InProject & Pick<RestoreOptions, "sourceProject">,
): string {
  if (sourceProject === "") return project;
  const source = parseProjectName(sourceProject, "sourceProject");
  if (principal !== undefined) requireRole(principal, "operator", source);
  if (!projectDirectoryOf(view).has(source)) throw projectNotFound(source);
  return source;
}

async function submit(
  options: BackupRequestsOptions,
  kind: BackupJobKind,
  request: InProject,
  content: object,
  plan: (jobId: string, created: BackupJob["created"]) => Promise<JobFields>,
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
        const created = changeOf(operation);
        return newJob({ ...(await plan(id, created)), id, project, kind, sequence, created });
      };
      // A project at its quota must be able to free room.
      const addsRecords = kind !== "delete" && kind !== "prune";
      const checkHoldings = kind === "backup" ? requireBackupRoom : undefined;
      const begin = { what: `begin a job to ${kind}`, operation, jobId: id, addsRecords, checkHoldings };
      return options.repository.request(begin, planJob, { signal });
    },
  });
}

function planSubject(view: StoreView, name: string, project: string): JobFields {
  const volume = findNamedVolume(view, name, project);
  if (volume !== undefined) {
    const user = userOf(view, volume);
    if (user !== undefined) refuseWhileRestored("back up", user.vm.intent);
    const state = hasData(volume) ? statusOfVolume(view, volume).state : "empty";
    if (state === "empty" || state === "lost")
      throw invalid(
        "vm",
        `volume ${name} is ${state}, so it has no data to back up`,
        "Name a VM, or a volume with data.",
      );
    return subjectOfVolume(volume);
  }
  const { intent } = findVm(view, name, project);
  refuseWhileRestored("back up", intent);
  return subjectOfVm(intent);
}

function contentOf({ backup }: Pick<WithBackup, "backup">): object {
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
