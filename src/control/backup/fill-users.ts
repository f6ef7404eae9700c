/** Stops and starts one VM or group for a fill. Each request has the operation ID of its step, so it happens only once. */
import { create } from "@bufbuild/protobuf";
import type { FillUser } from "#gen/api/blixard/v1/backup_pb.ts";
import { GroupSpecSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { isLeaving, isWanted, volumesOf } from "#disks/rules/vm-volumes.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, targetOf } from "#kinds/declared/group/versions.ts";
import { secretKind, versionOf } from "#kinds/declared/secret/secret.ts";
import { userOf, volumeKind } from "#kinds/declared/volume.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { judgeObjects } from "../apply/run/judge-objects.ts";
import type { Authorship } from "../apply/run/authorship.ts";
import { planScale } from "../group/group-actions.ts";
import { stepIdOf } from "./backup-environment.ts";
import { type JobRun, unless } from "./job-run.ts";
import { principalWithRights } from "./plan-restore.ts";

/** A VM has less time to boot, even without KVM. */
const PATIENCE_MS = 15 * 60_000;
/** Verdicts also change with the time alone. */
const INTERVAL_MS = 250;
const LIMITS = ["min", "max", "cpuTarget", "requestTarget"] as const;
const NO_APPLY: Authorship = { writerId: "", applyIds: [], isOwn: () => false, includes: () => false };

/**
 * Resolves when no guest of it runs, and its volumes are detached. A cancellation does not interrupt a request, so none
 * arrives after the start.
 * @throws BlixardError VM_STATE_CONFLICT, PERMISSION_DENIED
 */
export async function stopUser(run: JobRun, user: FillUser): Promise<void> {
  const { vms, objects, job, term } = run;
  const principal = principalWithRights(job, job.fill?.rights ?? []);
  const request = (step: string) => ({ ...requestOf(run, user, step), principal });
  if (user.kind === groupKind.name) {
    // A group that scales itself has at least one member, so it gives up its limits meanwhile.
    const changes = { spec: create(GroupSpecSchema, { count: 0 }), resetFields: LIMITS.filter((key) => user[key] > 0) };
    await objects.update(groupKind, { ...request("stop"), ...changes }, term.signal).catch(unless("OBJECT_NOT_FOUND"));
  } else await vms.changeVm("stop", request("stop"), term.signal).catch(unless("VM_NOT_FOUND"));
  await awaitStop(run, user, (view) => vmsOf(view, user).find((vm) => !hasStopped(view, vm))?.status);
  const removedVolumes = user.mounts.map((text) => splitVolume(text).name);
  const programs = programsWith(run, user, (text) => !removedVolumes.includes(splitVolume(text).name));
  const detach = { ...request("detach"), spec: programs, removedLabels: [], removedVolumes };
  if (user.kind !== groupKind.name && removedVolumes.length > 0)
    await vms.updateVm(detach, term.signal).catch(unless("VM_NOT_FOUND"));
  await awaitStop(run, user, (view) => {
    const volumes = removedVolumes.flatMap((name) => view.object(volumeKind, job.project, name) ?? []);
    const attached = volumes.find((volume) => userOf(view, volume) !== undefined);
    return attached && { state: "detaching", message: `volume ${attached.metadata.name} is still attached` };
  });
}

/** A program can mount only what its VM has, so the programs that share a volume give it up and get it back with the VM. */
function programsWith({ cache }: JobRun, user: FillUser, isMounted: (text: string) => boolean) {
  const intent = cache.snapshot().vm(user.id)?.intent;
  const programs = (intent === undefined ? [] : wantedSettings(intent).spec.programs).flatMap((program) => {
    const mounts = user.programs.find(({ name }) => name === program.name)?.mounts;
    return mounts === undefined ? [] : { ...program, volumes: mounts.filter(isMounted) };
  });
  return programs.length === 0 ? {} : { programs };
}

function vmsOf(view: StoreView, { kind, id }: FillUser): readonly Vm[] {
  return kind === groupKind.name ? [...view.vmsOwnedBy(id)] : [view.vm(id) ?? []].flat();
}

/** A member is deleted instead, and that may never end on a lost node. */
function hasStopped(view: StoreView, { intent, status, placement }: Vm): boolean {
  if (intent.owner !== undefined) return view.node(placement?.nodeId ?? "")?.alive !== true;
  return status.state === "stopped" && status.observedGeneration >= intent.generation;
}

async function awaitStop(
  run: JobRun,
  user: FillUser,
  findObstacle: (view: StoreView) => { readonly state: string; readonly message: string } | undefined,
): Promise<void> {
  const stopMs = vmsOf(run.cache.snapshot(), user).map(({ intent }) => intent.spec.stopTimeoutMs);
  const obstacle = await poll(run, run.signal, PATIENCE_MS + Math.max(0, ...stopMs), findObstacle, (found) => !found);
  if (obstacle === undefined) return;
  const why = `it is ${obstacle.state}${obstacle.message && ` (${obstacle.message})`}`;
  throw new BlixardError("VM_STATE_CONFLICT", `${titleOfObject(user)} has not stopped: ${why}`, {
    hint: "Fill the volumes again when it is on a node that works.",
  });
}

/**
 * It may also follow a stop that has failed. It needs no rights, because it only gives back what the user had.
 * @returns why it does not run as before @throws BlixardError of a refused request
 */
export async function startUser(run: JobRun, user: FillUser): Promise<string | undefined> {
  const { cache, clock, job, term } = run;
  const isGroup = user.kind === groupKind.name;
  // Somebody has deleted it meanwhile.
  if ((isGroup ? cache.snapshot().objectById(groupKind, user.id) : cache.snapshot().vm(user.id)) === undefined)
    return undefined;
  await (isGroup ? startGroup(run, user) : startVm(run, user));
  if (user.wasStopped) return undefined;
  const part = { kind: user.kind, name: user.name, project: job.project };
  const judge = (view: StoreView) =>
    judgeObjects({ view, nowMs: clock.now(), authorship: NO_APPLY, versions: new Map() }).verdictOf(part);
  const verdict = await poll(run, term.signal, PATIENCE_MS, judge, ({ kind }) => kind !== "pending");
  return verdict.kind === "good" ? undefined : verdict.message;
}

async function startVm(run: JobRun, user: FillUser): Promise<void> {
  const { vms, term } = run;
  // A fill that ends early may have begun a detach, and the volume cannot return before that is complete.
  await poll(
    run,
    term.signal,
    PATIENCE_MS,
    (view) => vmsOf(view, user).some(isReleasing),
    (isBusy) => !isBusy,
  );
  const spec = { volumes: user.mounts, ...programsWith(run, user, () => true) };
  const attach = { ...requestOf(run, user, "attach"), spec, removedLabels: [] };
  if (user.mounts.length > 0) await vms.updateVm(attach, term.signal);
  if (!user.wasStopped) await vms.changeVm("start", requestOf(run, user, "start"), term.signal);
}

function isReleasing(vm: Vm): boolean {
  return volumesOf(vm).some((disk) => isLeaving(disk) || !isWanted(vm.intent, disk));
}

async function startGroup(run: JobRun, user: FillUser): Promise<void> {
  const { id, memberCount, count, min, max, cpuTarget, requestTarget } = user;
  // Otherwise, the first member could start with an earlier value.
  await poll(run, run.term.signal, PATIENCE_MS, (view) => hasNewSecrets(run, view, id), Boolean);
  await run.objects.act(
    groupKind,
    {
      ...requestOf(run, user, "start"),
      action: `scale to ${memberCount}`,
      plan(_view, group, change) {
        const spec = { ...group.spec, count, min, max, cpuTarget, requestTarget };
        const metadata = { ...group.metadata, generation: group.metadata.generation + 1 };
        return { ...planScale({ ...group, spec }, memberCount, change), spec, metadata };
      },
    },
    run.term.signal,
  );
}

function hasNewSecrets({ job }: JobRun, view: StoreView, groupId: string): boolean {
  const group = view.objectById(groupKind, groupId);
  if (group === undefined) return true;
  const used = targetOf(group)?.secretVersions ?? {};
  return (job.fill?.replacedSecrets ?? []).every((name) => {
    const secret = Object.hasOwn(used, name) ? view.object(secretKind, job.project, name) : undefined;
    return secret === undefined || assignedOf(group).triedSecretVersions[name] === versionOf(secret);
  });
}

function requestOf({ job }: JobRun, { kind, id, name }: FillUser, step: string) {
  const { project, created } = job;
  return { project, vm: id, name: id, caller: created?.caller, stepId: stepIdOf(job.id, `${step}-${kind}-${name}`) };
}

/** Resolves with the last result, also if it is not final in time. */
async function poll<T>(
  { cache, clock }: JobRun,
  signal: AbortSignal,
  limitMs: number,
  look: (view: StoreView) => T,
  isFinal: (result: T) => boolean,
): Promise<T> {
  for (let waitedMs = 0; ; waitedMs += INTERVAL_MS) {
    const result = look(cache.snapshot());
    if (isFinal(result) || waitedMs >= limitMs) return result;
    await clock.delay(INTERVAL_MS, signal);
  }
}
