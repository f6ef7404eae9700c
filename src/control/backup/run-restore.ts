/**
 * The steps of a restore, and of a test, which is a restore that is removed again.
 *
 *   image ─► objects ─► a VM that cannot start ─► its node writes the disks ─► one transaction: the restore is complete,
 *                                                                              and the VM is like any other
 *
 * The objects are its secrets and volumes. What a job creates has operation IDs that follow from the job's ID.
 * So nothing is created twice, and all of it is found.
 */
import { fileArchivesOf } from "#model/image/image.ts";
import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { BackupCheckSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { olderDisksWith, statusOfVolume, userOf } from "#kinds/declared/volume.ts";
import { isGone } from "#model/cluster/node.ts";
import { restoring } from "#model/cluster/join-vm.ts";
import { projectOption } from "#model/project.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import type { DiskSet } from "#disks/rules/disk-set.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { areVolumesSettled } from "#disks/rules/vm-volumes.ts";
import { readyText } from "#kinds/declared/backup/backup-records.ts";
import { planIntentChange } from "#model/vm/vm-intent.ts";
import type { JobChange } from "#store/repositories/backup-repository.ts";
import { TEST_VM_STEP, vmIdOf } from "#store/repositories/vm-repository.ts";
import { minuteText, timeToMessage } from "#wire/common-codec.ts";
import { stepIdOf } from "./backup-environment.ts";
import {
  changeJob,
  type JobRun,
  planVmTransfer,
  report,
  requireVm,
  succeed,
  transfer,
  unless,
  waitFor,
  withProgress,
} from "./job-run.ts";
import {
  imagesOfBackup,
  checkRestore,
  planImage,
  planRoot,
  planSpec,
  principalOf,
  readSettings,
  requireVmSettings,
  type RestoreJob,
} from "./plan-restore.ts";
import { requireShownGrants } from "./restore-grants.ts";
import { describeChanges, namesOfTest } from "./plan-names.ts";
import { planSecrets } from "./plan-secrets.ts";
import { fillVolume } from "./restore-volume.ts";
import { createSecrets, removeTemporarySecrets, replaceSecrets } from "./restored-secrets.ts";
import {
  createdVolumes,
  createVolumes,
  deleteReplaced,
  ignoreRefusal,
  mayHaveNewData,
  removeVolumes,
} from "./restored-volumes.ts";
import { MAXIMUM_PROGRAMS } from "#model/vm/vm-programs.ts";

/** A node that has just started reports its disks within this time. */
const REPORT_PATIENCE_MS = 60_000;
const LOOK_INTERVAL_MS = 1_000;

export async function restoreBackup(run: JobRun): Promise<void> {
  if (!jobOf(run).restore.isComplete) await (jobOf(run).restore.name === "" ? restoreVolume(run) : restoreVm(run));
  const { restore, backupId, targetId } = jobOf(run);
  // It was cancelled, or its VM was deleted, at the last moment.
  if (!restore.isComplete) return;
  const time = minuteText(run.cache.snapshot().backups.inTargets.get(targetId)?.get(backupId)?.time);
  const grants = restore.grants.length === 0 ? "" : `, with ${restore.grants.join("; ")}`;
  const subject = restore.name === "" ? `volume ${Object.values(restore.volumes).join()}` : `VM ${restore.name}`;
  const result = `${subject} is restored from backup ${backupId}${time && ` of ${time}`}${grants}`;
  const remarks = [...restore.changes, ...(await deleteReplaced(run)), ...(await startWithReplacedSecrets(run))];
  await succeed(run, [result, ...remarks].join("; "));
}

/** A start by the usual way gives the VM the newest values. Resolves with a sentence for each thing that has failed. */
async function startWithReplacedSecrets(run: JobRun): Promise<readonly string[]> {
  const job = jobOf(run);
  const { name, stopped, replacedSecrets } = job.restore;
  const failures = await replaceSecrets(run, job);
  if (replacedSecrets.length === 0 || name === "" || stopped) return failures;
  if (failures.length > 0) return [...failures, "the VM stays stopped"];
  const request = { vm: vmIdOfJob(run), project: job.project, caller: job.created?.caller };
  await run.vms
    .changeVm("start", { ...request, stepId: stepIdOf(job.id, "start") }, run.term.signal)
    .catch(ignoreRefusal);
  return [];
}

async function restoreVm(run: JobRun): Promise<void> {
  await createWithDisks(run).catch((error: unknown) => keepMovedVm(run, error));
  const { stopped, replacedSecrets } = jobOf(run).restore;
  const release = (vm: VmIntent): VmIntent => ({
    ...(stopped || replacedSecrets.length > 0 ? vm : started(run, vm)),
    restoreJobId: undefined,
  });
  await complete(run, { id: vmIdOfJob(run), change: release });
}

/**
 * A recovered store may repeat a restore whose VM has since run and moved, with its volumes. A failure would delete that
 * VM. So it stays stopped, until its user goes on with the disks that were found.
 */
async function keepMovedVm(run: JobRun, error: unknown): Promise<void> {
  if (toBlixardError(error).code !== "DISK_MISSING" || !mayHaveNewData(run)) throw error;
  const found = await awaitFoundDisks(run);
  if (found === undefined) throw error;
  const { restore } = jobOf(run);
  const remark = `the VM has moved since the store's snapshot, so it stays stopped. To go on with its disks on ${found.nodeId}: \`blixard trash restore ${found.id}${projectOption(run.job.project)}\``;
  await report(run, { restore: { ...restore, stopped: true, changes: [...new Set([...restore.changes, remark])] } });
}

/** The VM may have moved to any node. So this resolves with undefined only when all have had the time to report. */
async function awaitFoundDisks(run: JobRun): Promise<DiskSet | undefined> {
  const { cache, clock, signal } = run;
  const { name } = jobOf(run).restore;
  let allAnswerSinceMs = clock.monotonicMs();
  for (; clock.monotonicMs() < allAnswerSinceMs + REPORT_PATIENCE_MS; await clock.delay(LOOK_INTERVAL_MS, signal)) {
    const view = cache.snapshot();
    const { placement } = requireVm(view, vmIdOfJob(run), name);
    const found = olderDisksOf(placement).findLast(({ state }) => state === "found");
    if (found !== undefined) return found;
    const silent = view.nodes().find((node) => !node.alive && !isGone(node));
    if (silent === undefined) continue;
    const message = `waits for ${silent.id}, which does not answer and may have the disks of VM ${name}`;
    if (run.job.message !== message) await report(run, { message, totalBytes: 0n, doneBytes: 0n });
    allAnswerSinceMs = clock.monotonicMs();
  }
  return undefined;
}

async function restoreVolume(run: JobRun): Promise<void> {
  const settings = readSettings(await readBackup(run));
  await createSecrets(run, jobOf(run), settings);
  await createVolumes(run, jobOf(run), settings);
  await fillVolume(run, jobOf(run));
  await complete(run);
}

function complete(run: JobRun, vm?: JobChange["vm"]): Promise<void> {
  const restore = { ...jobOf(run).restore, isComplete: true };
  return changeJob(run, { job: (job) => (job.failure ? job : { ...job, restore }), vm });
}

function readBackup(run: JobRun) {
  return withProgress(run, "reads the settings", (access, call) => run.archive.get(access, run.job.backupId, call));
}

/** Resolves with the result when nothing of the test is left. */
export async function testBackup(run: JobRun): Promise<{ message: string; backup: JobChange["backup"] }> {
  if (jobOf(run).restore.passed === undefined) await bootCopy(run);
  await removeRestored(run);
  const bootCheck = jobOf(run).restore.passed;
  return {
    message: `backup ${run.job.backupId} was restored as a test, ${readyText(bootCheck)}`,
    backup: (listed) => listed && { ...listed, bootCheck },
  };
}

/** These say nothing about the backup. */
const FAULTS_OF_HOST: ReadonlySet<VmExitCause | undefined> = new Set([
  "start_failed",
  "crash",
  "killed",
  "host_out_of_memory",
  "fenced",
  "guardian_lost",
  "guardian_stopped",
  "host_shutdown",
  "host_rebooted",
]);

async function bootCopy(run: JobRun): Promise<void> {
  const vmId = vmIdOfJob(run);
  const { name } = jobOf(run).restore;
  if (run.cache.snapshot().vm(vmId)?.intent.desiredState !== "running") {
    await createWithDisks(run);
    await changeJob(run, {
      job: (job) =>
        job.failure ? job : { ...job, message: `waits until ${name} is ready`, totalBytes: 0n, doneBytes: 0n },
      vm: { id: vmId, change: (vm) => started(run, vm) },
    });
  }
  // The VM's own boot timeout ends this.
  const ready = await waitFor(run, run.signal, (view) => {
    const { intent, status } = requireVm(view, vmId, name);
    const { state, message, lastExit } = status;
    if (state === "lost") throw new BlixardError("NODE_UNREACHABLE", `the node of the test was lost: ${message}`);
    if (intent.desiredState !== "running" || status.observedGeneration < intent.generation) return undefined;
    if (state === "running") return status;
    // A recovered store may repeat the test. Then the last exit is that of an earlier guest.
    if (state === "preparing" || state === "starting") return undefined;
    if (state !== "failed" && lastExit === undefined) return undefined;
    if (FAULTS_OF_HOST.has(lastExit?.cause))
      throw new BlixardError("BACKUP_INTERRUPTED", `the test could not run: ${message}`, { hint: "Try again." });
    throw new BlixardError("VM_FAILED", `the restored guest did not become ready: ${message}`, {
      hint: `Look at it: \`blixard backup restore ${run.job.backupId} --as NAME --network none\`.`,
    });
  });
  const { stateTimeMs, startTimeMs = stateTimeMs, readiness } = ready;
  const readyAfter = durationFromMs(Math.max(0, Math.round(stateTimeMs - startTimeMs)));
  const onlyStarted = readiness === "hypervisor";
  const passed = create(BackupCheckSchema, { time: timeToMessage(run.clock.now()), readyAfter, onlyStarted });
  await report(run, { restore: { ...jobOf(run).restore, passed } });
}

async function createWithDisks(run: JobRun): Promise<void> {
  const vmId = vmIdOfJob(run);
  if (run.cache.snapshot().vm(vmId) === undefined) await createVm(run);
  await transfer(
    run,
    planVmTransfer(vmId, jobOf(run).restore.name, (vm) => (isReadyForDisks(vm) ? {} : undefined)),
  );
}

async function createVm(run: JobRun): Promise<void> {
  const { cache, signal } = run;
  const { project } = run.job;
  const backup = await readBackup(run);
  const settings = requireVmSettings(readSettings(backup));
  if (run.job.kind === "test")
    await report(run, {
      restore: { ...jobOf(run).restore, ...planSecrets(cache.snapshot(), run.job, settings) },
    });
  // The job's own volumes take quota, so the check would fail when it is repeated.
  if (createdVolumes(run).length === 0) checkRestore(cache.snapshot(), jobOf(run), settings);
  // The project's images may have changed since the request.
  const names =
    run.job.kind === "test"
      ? { volumes: namesOfTest(run.job.id, settings) }
      : { changes: describeChanges(cache.snapshot(), jobOf(run), settings) };
  await report(run, { restore: { ...jobOf(run).restore, ...names } });
  const job = jobOf(run);
  // Otherwise, the VM would get a volume that the project already has.
  if (!settings.volumes.every((volume) => Object.hasOwn(job.restore.volumes, volume.name)))
    throw new BlixardError("BACKUP_DAMAGED", `the volumes in backup ${job.backupId} have changed since the request`);
  requireShownGrants(cache.snapshot(), job, settings);
  const imageNames: string[] = [];
  for (const [imageNumber, image] of imagesOfBackup(settings).entries()) {
    const { name, exists } = planImage(cache.snapshot(), job, settings, imageNumber);
    imageNames.push(name);
    if (exists) continue;
    const wanted = { project, name, operationId: imageStepOf(job, imageNumber), backup, image, imageNumber };
    await withProgress(run, `restores the image ${name}`, (access, call) =>
      run.images.restore({ ...wanted, access }, call),
    );
  }
  for (const { digest } of fileArchivesOf(project, settings.spec)) {
    const wanted = { project, operationId: stepIdOf(job.id, "files"), backup, digest };
    await withProgress(run, "restores mounted files", (access, call) =>
      run.images.restoreArchive({ ...wanted, access }, call),
    );
  }
  await createSecrets(run, job, settings);
  await createVolumes(run, job, settings);
  const request = { project, caller: job.created?.caller, principal: principalOf(job) };
  const vm = {
    name: job.restore.name,
    spec: planSpec(job, settings, ...imageNames),
    ...planRoot(cache.snapshot(), job, settings, imageNames[0]),
    stopped: true,
    restoreJobId: job.id,
  };
  await run.vms.createVm({ ...request, ...vm, stepId: vmStepOf(run) }, signal);
  await report(run, { message: "waits for a node", totalBytes: 0n, doneBytes: 0n });
}

/** @throws BlixardError RESOURCES_EXHAUSTED */
function isReadyForDisks({ intent, placement, status }: Vm): boolean {
  const refusals = placement?.nodeId === undefined ? (placement?.refusals ?? []) : [];
  // The nodes of a cluster that has just started may be back soon.
  if (refusals.every(({ reason }) => reason === "not_alive" || reason === "no_nodes"))
    return status.reason === restoring.reason && areVolumesSettled({ intent, placement, status });
  throw new BlixardError("RESOURCES_EXHAUSTED", `no node can take VM ${intent.name}: ${status.message}`, {
    hint: "Make room or add a node, and try again. A restore with --anywhere leaves out the VM's constraints.",
  });
}

/** A recovered store may have forgotten that the restore was complete, and only the VM's node can tell. */
export function mayBeComplete(run: JobRun): boolean {
  const view = run.cache.snapshot();
  const { nodeId = "", recoveryTimeMs } = view.vm(vmIdOfJob(run))?.placement ?? {};
  const node = view.node(nodeId);
  return run.job.kind === "restore" && recoveryTimeMs !== undefined && node?.alive === false && !isGone(node);
}

/** Only older or found disks have a volume of the job's VM, so its deletion waits until a user restores or purges them. */
export function waitsForUser(run: JobRun): boolean {
  const view = run.cache.snapshot();
  return createdVolumes(run).some((volume) => {
    const user = userOf(view, volume);
    if (user?.vm.intent.restoreJobId !== run.job.id) return false;
    return statusOfVolume(view, volume).state === "lost" && olderDisksWith(view, user).length > 0;
  });
}

/** Deletes what the job has created, and waits until it is gone. The image of a restore stays for the next attempt. */
export async function removeRestored(run: JobRun): Promise<void> {
  const { cache, job } = run;
  const { signal } = run.term;
  const vmId = vmIdOfJob(run);
  await report(run, { message: "removes what it has created", totalBytes: 0n, doneBytes: 0n });
  // A VM that a user has restored from the trash has the same ID, but no longer belongs to the job.
  const isOwn = (vm: Vm | undefined): vm is Vm => vm?.intent.restoreJobId === job.id;
  const vm = cache.snapshot().vm(vmId);
  if (isOwn(vm)) await deleteRestoredVm(run, vm.intent, signal, !mayHaveNewData(run));
  await waitFor(run, signal, (view) => !isOwn(view.vm(vmId)) || waitsForUser(run) || undefined);
  await removeVolumes(run);
  await removeTemporarySecrets(run, jobOf(run));
  if (job.kind !== "test") return;
  // The root disk and the main program may each have an image.
  const steps = Array.from({ length: 2 + MAXIMUM_PROGRAMS }, (_, imageNumber) => imageStepOf(job, imageNumber));
  for (const { value: image } of [...cache.snapshot().images.values()]) {
    if (image.project === job.project && steps.includes(image.operationId))
      await run.images.delete(image, signal).catch(unless("IMAGE_"));
  }
}

function imageStepOf({ id }: { readonly id: string }, imageNumber: number): string {
  return stepIdOf(id, imageNumber === 0 ? "image" : `image-${imageNumber}`);
}

export async function deleteRestoredVm(
  { vms }: Pick<JobRun, "vms">,
  intent: VmIntent,
  signal: AbortSignal,
  purge = true,
) {
  const request = {
    vm: intent.id,
    project: intent.project,
    force: true,
    purge,
    caller: `backup job ${intent.restoreJobId}`,
  };
  await vms.changeVm("delete", request, signal).catch(unless("VM_NOT_FOUND"));
}

/** @throws BlixardError VM_STATE_CONFLICT if a user has deleted it */
function started(run: JobRun, vm: VmIntent): VmIntent {
  const trace = run.telemetry.tracing.active();
  const timeMs = run.clock.now();
  const caller = run.job.created?.caller ?? "";
  const operationId = stepIdOf(run.job.id, "start");
  return planIntentChange(vm, { operationId, kind: "start", force: false, trace, timeMs, caller });
}

function jobOf({ job }: JobRun): RestoreJob {
  if (job.restore === undefined) throw new BlixardError("STORE_CORRUPT", `job ${job.id} does not say what to restore`);
  return { ...job, restore: job.restore };
}

function vmIdOfJob(run: JobRun): string {
  return vmIdOf(vmStepOf(run), run.job.project);
}

function vmStepOf({ cache, job }: JobRun): string {
  const ordinary = stepIdOf(job.id, "vm");
  // Release 0.1.0 has also used that step for tests.
  const isOrdinary = job.kind !== "test" || cache.snapshot().vm(vmIdOf(ordinary, job.project)) !== undefined;
  return isOrdinary ? ordinary : stepIdOf(job.id, TEST_VM_STEP);
}
