/** Says what the cluster still owes its users. After the faults have ended, that must become nothing. */
import { BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import { assignedOf, certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { uncoveredHosts } from "#kinds/declared/certificate/certificate-schedule.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf as assignedOfGroup, isInProgress } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { dataOf, statusOfVolume, volumeKind } from "#kinds/declared/volume.ts";
import { isLive } from "#disks/rules/disk-set.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import type { Vm } from "#model/vm/vm.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { activeRunOf } from "#kinds/declared/job/runs.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

export interface Debt {
  /** The ID of a VM, a volume, a job or a node. */
  readonly subject: string;
  readonly message: string;
}

/** @param isHurt whether a fault has damaged the disks of this VM, or the data of this volume */
export function findDebts(cluster: SimulatedCluster, isHurt: (id: string) => boolean): readonly Debt[] {
  const view = cluster.view();
  const debts: Debt[] = [];
  const owe = (subject: string, message: string | undefined): void =>
    void (message && debts.push({ subject, message }));
  for (const { id, power } of cluster.machines)
    if (power === "on" && view.node(id)?.alive !== true) owe(id, `${id} runs, but counts as lost`);
  for (const vm of view.vms()) owe(vm.intent.id, debtOfVm(cluster, vm, isHurt(vm.intent.id)));
  for (const group of view.objects(groupKind)) owe(group.metadata.id, debtOfGroup(cluster, group, isHurt));
  for (const vmId of view.unprovedVmIds)
    if (view.vm(vmId)?.status.state === "running" && view.vm(vmId)?.intent.release?.state === "proving")
      owe(vmId, `the release of VM ${vmId} has not ended`);
  for (const job of view.objects(jobKind)) {
    const { id, name } = job.metadata;
    if (activeRunOf(job) !== undefined) owe(id, `the run of job ${name} has not ended`);
    if (view.vmsOwnedBy(id).some(({ intent }) => !isBeingDeleted(intent))) owe(id, `job ${name} still has a VM`);
  }
  for (const { id, host } of cluster.machines) {
    for (const vmId of host.guests.keys()) {
      const isOrphan = view.orphans().some((status) => status.vmId === vmId && status.nodeId === id);
      if (view.placements.get(vmId)?.value.nodeId !== id && !isOrphan) owe(vmId, `${id} still has a guest of ${vmId}`);
    }
  }
  for (const { vmId, nodeId } of cluster.wasRecovered ? [] : view.orphans())
    owe(vmId, `${nodeId} has an orphan, ${vmId}`);
  for (const volume of view.objects(volumeKind)) {
    const { id } = volume.metadata;
    const { state, vm, hasAllCopies, message } = statusOfVolume(view, volume);
    const data = dataOf(volume);
    const user = view.findVm(vm, volume.metadata.project);
    if (data.deletion !== undefined || isHurt(id) || (user !== undefined && isHurt(user.intent.id))) continue;
    if (user !== undefined && hangsUnseen(cluster, user)) continue;
    const waitsForVm = user !== undefined && user.status.state !== "running" && state !== "detaching";
    const isDone =
      ["empty", "attached"].includes(state) || (state === "detached" && hasAllCopies && data.diskSets.every(isLive));
    if (!isDone && !waitsForVm && user?.status.state !== "paused") owe(id, `volume ${id} is ${state}: ${message}`);
  }
  for (const certificate of view.objects(certificateKind)) {
    const { id } = certificate.metadata;
    const { order, isRenewalRequested, obstacle } = assignedOf(certificate);
    const isDone = !order?.problem && !isRenewalRequested && uncoveredHosts(certificate).length === 0;
    // A project that has used its share waits for an hour.
    if (!isDone && obstacle === "") owe(id, `the order of certificate ${id} is ${order?.state ?? "missing"}`);
  }
  const isAnyJobRunning = view.backups.activeJobs.values().some(({ state }) => state !== BackupJobState.WAITING);
  for (const job of view.backups.activeJobs.values()) {
    // It gives up by itself, but only after a long time.
    const vm = job.restore === undefined ? view.vm(job.vmId) : view.findVm(job.restore.name, job.project);
    if (vm !== undefined && (isHurt(vm.intent.id) || hasNoPlace(vm) || hangsUnseen(cluster, vm))) continue;
    if (vm === undefined && job.kind === "backup" && isHurt(job.vmId)) continue;
    if (job.state === BackupJobState.WAITING && isAnyJobRunning) continue;
    if (job.kind === "prune" && view.backups.activeJobs.size > 1) continue;
    owe(job.restore?.name ?? (job.vmId || job.id), `${job.kind} job ${job.id} has not ended: ${job.message}`);
  }
  return debts;
}

function debtOfGroup(
  cluster: SimulatedCluster,
  group: ObjectOf<Group>,
  isHurt: (id: string) => boolean,
): string | undefined {
  const { count, versions, goodVersion, problem } = assignedOfGroup(group);
  const { id, name } = group.metadata;
  const members = cluster.view().vmsOwnedBy(id);
  if (members.some((vm) => isHurt(vm.intent.id) || vm.intent.desiredState === "paused" || hasNoPlace(vm)))
    return undefined;
  if (isInProgress(versions[0])) return `the release of group ${name} has not ended: ${versions[0]?.release?.message}`;
  const had = members.map(({ intent }) => intent.owner?.version);
  if (goodVersion === 0 || (had.length === count && had.every((version) => version === goodVersion))) return undefined;
  // A version that was never tried can be the good one. While it fails its checks, the members that serve must stay.
  const good = members.filter(({ intent }) => intent.owner?.version === goodVersion);
  const passes = ({ status }: Vm): boolean => status.checks?.every(({ isPassing }) => isPassing) ?? true;
  if (good.length === count && !good.every(passes) && members.filter(passes).length <= count) return undefined;
  return `group ${name} needs ${count} members of version ${goodVersion}, but has [${had.join()}] ${problem}`;
}

function debtOfVm(cluster: SimulatedCluster, vm: Vm, isHurt: boolean): string | undefined {
  const { intent, placement, status } = vm;
  const is = (what: string): string =>
    `VM ${intent.id} ${what}; it is ${status.state} (${status.reason}: ${status.message})`;
  if (currentMigration(placement) !== undefined) return is("still moves");
  if (isHurt) return undefined;
  if (isBeingDeleted(intent)) return is("is not deleted yet");
  if (intent.owner?.kind === "group" && cluster.view().objectById(groupKind, intent.owner.id) === undefined)
    return is("has outlived its group");
  if (status.state === "pending") return hasNoPlace(vm) ? undefined : is("has no node");
  if (status.observedGeneration < intent.generation) return is("has not followed its last request");
  if (status.observedRestartGeneration < intent.restartGeneration && status.state === "running")
    return is("was not restarted");
  const guest = cluster.machines.find(({ id }) => id === placement?.nodeId)?.host.guests.get(intent.id);
  const guestStates = { running: "ready", paused: "halted", stopped: undefined, failed: undefined } as const;
  if (!Object.hasOwn(guestStates, status.state) || status.nextRestartTimeMs !== undefined) return is("has not settled");
  if (!hangsUnseen(cluster, vm) && guest?.state !== guestStates[status.state as "running"])
    return is(`has a guest that is ${guest?.state}`);
  if (guest === undefined && intent.desiredState !== "stopped" && intent.spec.restartPolicy === "always")
    return is("should always run");
  // A guest may shut down by itself, and a restart policy may give up.
  const hasEndedByItself = guest === undefined && intent.desiredState !== "stopped";
  if (status.state !== intent.desiredState && !hasEndedByItself && status.state !== "failed")
    return is(`should be ${intent.desiredState}`);
  if (status.state !== "running") return undefined;
  const hasNoPlaceForCopy = cluster
    .view()
    .vms()
    .some((other) => other.intent.spec.antiAffinity.length > 0);
  if ((hasNoPlaceForCopy || hasFoundDisksOnAllOthers(cluster, vm)) && placement?.diskCopy?.toNodeId === "")
    return undefined;
  if (effectiveSpecOf(vm).diskCopies > 1 && completeDiskCopy(placement) === undefined)
    return is(`has no copy: ${placement?.diskCopy?.reason}`);
  const older = olderDisksOf(placement).find(({ state }) => state === "older");
  return older && !hangsUnseen(cluster, vm) ? is(`still has older disks on ${older.nodeId}`) : undefined;
}

/** A copy must not replace an orphan's disks before a user has decided. Found disks that are put aside are no obstacle. */
function hasFoundDisksOnAllOthers(cluster: SimulatedCluster, { intent, placement }: Vm): boolean {
  const found = olderDisksOf(placement).filter(
    ({ state, nodeId }) => state === "found" && cluster.view().status(nodeId, intent.id)?.value.orphan !== undefined,
  );
  const others = cluster.machines.filter(({ id, power }) => power === "on" && id !== placement?.nodeId);
  return others.length > 0 && others.every(({ id }) => found.some(({ nodeId }) => nodeId === id));
}

/** Without an agent, nobody can know that a boot hangs. Such a guest neither mounts nor unmounts. */
function hangsUnseen({ machines }: SimulatedCluster, { intent, placement, status }: Vm): boolean {
  const guest = machines.find(({ id }) => id === placement?.nodeId)?.host.guests.get(intent.id);
  return guest?.state === "booting" && status.state === "running" && status.readiness === "hypervisor";
}

/** Its own settings rule every node out. */
export function hasNoPlace({ placement }: Vm): boolean {
  const refusals = placement?.refusals.filter(({ reason }) => reason !== "not_alive") ?? [];
  return refusals.length > 0 && refusals.every(({ reason }) => reason === "anti_affinity");
}
