/**
 * Decides what a backup policy stands for, and when each of those last had its turn. Pure.
 *
 * A volume is in the backups of its VM while the policy selects that VM. At all other times it is a subject by itself: while
 * it is detached, on its way, with the run of a job, or with a VM that the policy leaves out.
 */
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupPolicy } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { isInFuture } from "#base/clock.ts";
import { isWanted, wantedVolumesOf } from "#disks/rules/vm-volumes.ts";
import { DATA_LABEL } from "#model/compose-labels.ts";
import { readSelector } from "#model/network/network-texts.ts";
import { selects } from "#model/network/plan-connection.ts";
import { isNamedStack, nameInStackId } from "#model/stack.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import type { KindView, ObjectOf, PinnedVm } from "../../kind.ts";
import { groupKind } from "../group/group.ts";
import { goodOf, targetOf } from "../group/versions.ts";
import { jobKind, settingsOf } from "../job/job.ts";
import { dataOf, isInVm, statusOfVolume, userOf, volumeKind, type VolumeObject } from "../volume.ts";
import { newest } from "./backup-records.ts";

type Policy = ObjectOf<BackupPolicy>;
type Labels = Readonly<Record<string, string>>;

export type PolicySubject = {
  readonly id: string;
  readonly name: string;
  readonly project: string;
  readonly createTimeMs: number;
} & ({ readonly kind: "vm"; readonly vm: Vm } | { readonly kind: "volume"; readonly volume: VolumeObject });

/** The VMs come first. */
export function subjectsOf(view: KindView, policy: Policy): readonly PolicySubject[] {
  const vms = selectedVms(view, policy).toArray();
  const volumes = selectedVolumes(view, policy, new Set(vms.map(({ intent }) => intent.id)));
  return [...vms.map(vmSubject), ...volumes.map(volumeSubject)];
}

function vmSubject(vm: Vm): PolicySubject {
  const { id, name, project, createTimeMs } = vm.intent;
  return { kind: "vm", vm, id, name, project, createTimeMs };
}

function volumeSubject(volume: VolumeObject): PolicySubject {
  const { id, name, project, created } = volume.metadata;
  return { kind: "volume", volume, id, name, project, createTimeMs: timeFromMessage(created?.time) };
}

/**
 * A policy never selects a VM that is being restored, that tests a backup, or that runs a job. The members of groups have
 * no data but that on their volumes.
 */
function selectedVms(view: KindView, { metadata, spec }: Policy): IteratorObject<Vm> {
  const selector = readSelector(spec.select);
  return view
    .vmsByName(metadata.project)
    .filter(
      ({ intent }) => !isBeingDeleted(intent) && intent.restoreJobId === undefined && intent.owner?.kind !== "job",
    )
    .filter(({ intent }) => intent.owner === undefined || intent.spec.volumes.length > 0)
    .filter(({ intent }) => selects(selector, intent.spec.labels));
}

function selectedVolumes(view: KindView, policy: Policy, selectedVmIds: ReadonlySet<string>) {
  const { project } = policy.metadata;
  const selector = readSelector(policy.spec.select);
  const owners = labelsOfOwners(view, project);
  const restored = namesInRestores(view, project);
  return view.objects(volumeKind, { project }).filter((volume) => {
    const { name } = volume.metadata;
    const own = ownLabelsOf(volume);
    const { hasData, lastVmLabels } = dataOf(volume);
    if (!hasData || restored.has(name)) return false;
    const user = userOf(view, volume);
    if (isInVm(user) && selectedVmIds.has(user.vm.intent.id) && isWanted(user.vm.intent, user.disk)) return false;
    const named = owners.get(name) ?? [];
    // The run of a job only borrows the volume.
    const isFree = user === undefined || user.vm.intent.owner?.kind === "job";
    const last = isFree && (named.length === 0 || Object.keys(lastVmLabels).length > 0) ? [lastVmLabels] : [];
    const holders = [...(user === undefined ? [] : [user.vm.intent.spec.labels]), ...named, ...last];
    // The volume's own labels alone would let `tier!=test` select the volumes of the VMs that it leaves out.
    const isSelected = holders.some((labels) => selects(selector, labels) || selects(selector, { ...labels, ...own }));
    return isSelected && statusOfVolume(view, volume).state !== "lost";
  });
}

/**
 * The policy of a Compose file selects the label with its stack's name. It covers every volume of the stack, also one that
 * the file no longer has, or whose last VM is unknown because release 0.2.0 has detached it.
 */
function ownLabelsOf({ metadata: { labels, appliedFrom } }: VolumeObject): Labels {
  return isNamedStack(appliedFrom) ? { [DATA_LABEL]: nameInStackId(appliedFrom), ...labels } : labels;
}

/** Returns the labels that groups and jobs give their VMs, by the names of their volumes. */
function labelsOfOwners(view: KindView, project: string): ReadonlyMap<string, readonly Labels[]> {
  const settings: readonly (Pick<PinnedVm, "vm"> | undefined)[] = [
    ...view.objects(groupKind, { project }).flatMap((group) => [goodOf(group), targetOf(group)]),
    ...view.objects(jobKind, { project }).map(settingsOf),
  ];
  const labels = new Map<string, readonly Labels[]>();
  for (const vm of settings.flatMap((each) => each?.vm ?? []))
    for (const { name } of vm.volumes.map(splitVolume)) labels.set(name, [...(labels.get(name) ?? []), vm.labels]);
  return labels;
}

/** These volumes are incomplete, about to be replaced, or part of a test. */
function namesInRestores(view: KindView, project: string): ReadonlySet<string> {
  const restores = view.backups.activeJobs
    .values()
    .flatMap((job) => (job.project === project && job.restore ? [job.restore] : []));
  return new Set(
    restores.flatMap(({ volumes, replaced }) => [...Object.values(volumes), ...replaced.map(({ newName }) => newName)]),
  );
}

/** A volume also counts the jobs of the VMs that it was with, unless they have failed, as they do when it leaves. */
export function backupJobsOf(view: KindView, { metadata }: Policy, subject: PolicySubject): readonly BackupJob[] {
  const jobs =
    subject.kind === "vm"
      ? view.backups.jobsOfVm(subject)
      : view.backups.jobsWithVolume(subject).filter(({ vmId, failure }) => vmId === subject.id || !failure);
  return jobs.filter(({ kind, policy }) => kind === "backup" && policy === metadata.name);
}

/** Returns the volumes of a VM that the policy has backed up or tried to, with whichever VM. */
export function knownVolumesOf(view: KindView, policy: Policy, subject: PolicySubject): readonly PolicySubject[] {
  return (subject.kind === "vm" ? wantedVolumesOf(subject.vm.intent) : [])
    .flatMap(({ id }) => view.objectById(volumeKind, id) ?? [])
    .map(volumeSubject)
    .filter((volume) => view.backups.jobsWithVolume(volume).some((job) => job.policyId === policy.metadata.id));
}

/**
 * The subject's next backup is due at the first run after this time. So any number of missed runs become one, and runs
 * during a backup are left out. A new VM, such as the next member of a group, inherits the turn that its volumes have missed.
 * @returns -Infinity if the turn is dated in the future. Nobody knows how long ago it was, so the subject is due at once
 */
export function lastTurnMs(view: KindView, policy: Policy, subject: PolicySubject, nowMs: number): number {
  const job = newest(backupJobsOf(view, policy, subject));
  const jobMs = Math.max(timeFromMessage(job?.created?.time), timeFromMessage(job?.endTime));
  const { id, created } = policy.metadata;
  const hadTurn = job?.policyId === id;
  const turnMs = hadTurn ? jobMs : Math.max(jobMs, timeFromMessage(created?.time), subject.createTimeMs);
  if (isInFuture(turnMs, nowMs)) return -Infinity;
  const volumes = hadTurn ? [] : knownVolumesOf(view, policy, subject);
  return Math.min(turnMs, ...volumes.map((volume) => lastTurnMs(view, policy, volume, nowMs)));
}
