/**
 * Checks that snapshots and backups have all disks of a VM at one moment between their request and their end, and that
 * a restore gives exactly that.
 */
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { completeFilesOf, dataOf, volumeKind } from "#kinds/declared/volume.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { effectiveSpecOf } from "#disks/rules/vm-volumes.ts";
import { kindOfJob } from "#kinds/declared/backup/backup-records.ts";
import { EMPTY, GARBAGE, type GuestDisk } from "#runtime/simulated/simulated-host.ts";
import type { SimulatedBackup } from "../world/archive.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import { REPLACEABLE } from "./data-checker.ts";
import { describeContents, type Ledger, type LedgerDisk, type Moment, possibleContents } from "./ledger.ts";

export interface MomentChecker {
  /** Every moment of the VM from this time until now. */
  momentsSince(vmId: string, timeMs: number): readonly Moment[];
  /** The next guests must find one of these moments on these disks. */
  expect(vmId: string, disks: readonly LedgerDisk[], moments: readonly Moment[]): void;
  /** The persistent disks that the store gives the VM now. */
  disksOf(vmId: string): readonly LedgerDisk[];
}

export function checkMoments(cluster: SimulatedCluster, ledger: Ledger): MomentChecker {
  const { scheduler, history } = cluster;
  const timelines = new Map<string, { readonly timeMs: number; readonly moment: Moment }[]>();
  const requests = new Map<string, { readonly timeMs: number; readonly job: BackupJob }>();
  const backups = new Map<string, SimulatedBackup>();
  /** The disks of one restore share their list. Each disk that a guest opens makes it shorter. */
  const restores = new Map<LedgerDisk, { moments: readonly Moment[] }>();

  function disksOf(vmId: string): readonly LedgerDisk[] {
    // In its own backup, a volume takes the place of a VM.
    const volume = ledger.disks.get(vmId);
    if (volume !== undefined) return [volume];
    const intent = cluster.view().intents.get(vmId)?.value;
    return intent === undefined ? [] : persistentDisksOf(intent).map((disk) => ledger.diskOf(vmId, disk));
  }

  /** A guest that runs shows the exact contents. Otherwise, a crash may have taken some writes that were not synced. */
  function recordMoment(vmId: string, open: readonly GuestDisk[] = []): void {
    const moment = new Map<string, { disk: LedgerDisk; contents: ReadonlySet<number> }>();
    for (const disk of disksOf(vmId)) moment.set(disk.name, { disk, contents: possibleContents(disk) });
    for (const each of open.filter(({ isPersistent }) => isPersistent))
      moment.set(each.name, { disk: ledger.diskOf(vmId, each), contents: new Set([each.content]) });
    timelines.getOrInsert(vmId, []).push({ timeMs: scheduler.nowMs, moment });
  }

  function recordNow(vmId: string): void {
    const guests = cluster.machines.flatMap(({ host }) => host.guests.get(vmId) ?? []);
    recordMoment(vmId, guests.find(({ state }) => state === "ready")?.disks);
  }

  function momentsSince(vmId: string, timeMs: number): readonly Moment[] {
    recordNow(vmId);
    const timeline = timelines.get(vmId) ?? [];
    const first = timeline.findLastIndex((entry) => entry.timeMs < timeMs);
    return timeline.slice(Math.max(0, first)).map(({ moment }) => moment);
  }

  function checkBackup(backup: SimulatedBackup): void {
    const { id, vmId, contents } = backup;
    backups.set(id, backup);
    history.record("state", `backup ${id} of ${vmId} has ${[...contents].map((entry) => entry.join("=")).join(" ")}`);
    const isAt = (moment: Moment): boolean =>
      contents.entries().every(([name, content]) => mayHave(moment.get(name), content));
    const { timeMs = 0, job } = requests.get(id) ?? {};
    for (const { name, volumeId } of job?.disks ?? [])
      if (volumeId !== "" && !contents.has(name)) history.violate(`backup ${id} lacks volume ${name}`, vmId);
    if (!momentsSince(vmId, timeMs).some(isAt))
      history.violate(`backup ${id} does not have the disks of VM ${vmId} at one moment since its request`, vmId);
  }

  function checkRestored(vmId: string, disks: readonly GuestDisk[]): void {
    for (const { content, ...named } of disks.filter(({ isPersistent }) => isPersistent)) {
      const disk = ledger.diskOf(vmId, named);
      const restore = restores.get(disk);
      restores.delete(disk);
      if (restore === undefined || content === GARBAGE || disk.permits.size > 0) continue;
      // The volume may have come back from the trash under the name of another disk.
      const entryIn = (moment: Moment) => moment.values().find((entry) => entry.disk === disk);
      restore.moments = restore.moments.filter((moment) => mayHave(entryIn(moment), content));
      if (restore.moments.length === 0)
        history.violate(
          `${describeContents([content])} on ${disk.key} is from another moment than the other disks`,
          vmId,
        );
    }
  }

  function onStoreChanged(vmIds: Iterable<string>): void {
    const view = cluster.view();
    for (const job of view.backups.jobs.values())
      if (job.restore?.name === "") learnOriginOfVolume(cluster, ledger, job, backups.get(job.backupId));
    for (const job of view.backups.activeJobs.values()) {
      if (kindOfJob(job) !== "backup" || requests.has(job.backupId)) continue;
      requests.set(job.backupId, { timeMs: scheduler.nowMs, job });
      for (const disk of job.disks) if (disk.volumeId === job.vmId) ledger.diskOf("", disk);
      recordNow(job.vmId);
    }
    for (const vmId of vmIds) {
      const intent = view.intents.get(vmId)?.value;
      if (intent !== undefined) learnOrigin(cluster, ledger, intent, backups);
      recordNow(vmId);
    }
  }

  cluster.targets.onWritten = checkBackup;
  cluster.observers.add({
    onStoreChanged,
    onHostEvent(_machine, event) {
      if (event.kind === "disks_opened") checkRestored(event.vmId, event.disks);
      if (event.kind !== "written" && event.kind !== "disks_opened") return;
      recordMoment(event.vmId, event.disks);
      // The backup of a single volume follows it into a VM.
      for (const { volumeId = "" } of event.disks) if (timelines.has(volumeId)) recordMoment(volumeId);
    },
  });
  return {
    momentsSince,
    disksOf,
    expect(vmId, disks, moments) {
      const restore = { moments };
      for (const disk of disks) {
        disk.expected = new Set(moments.flatMap((moment) => [...(moment.get(disk.name)?.contents ?? [])]));
        disk.protectedSince = undefined;
        restores.set(disk, restore);
      }
      recordNow(vmId);
    },
  };
}

/** Disks that end with their guest have no entry. */
function mayHave(entry: ReturnType<Moment["get"]>, content: number): boolean {
  if (entry === undefined) return true;
  if (content === GARBAGE) return entry.disk.hasRotted;
  return entry.contents.has(content) || entry.disk.permits.values().some((permit) => permit.accepts(content));
}

function persistentDisksOf(intent: VmIntent): readonly Pick<GuestDisk, "name" | "volumeId">[] {
  const { imageDiskBytes } = intent;
  const spec = effectiveSpecOf({ intent });
  const root = imageDiskBytes > 0 && spec.rootDisk === "persistent" ? [{ name: "root", volumeId: undefined }] : [];
  const others = spec.disks.filter((disk) => disk.kind === "persistent");
  return [...root, ...others.map(({ name, volume }) => ({ name, volumeId: volume?.id || undefined }))];
}

/** The settings of a VM say what its user accepts. Its job says which backup its disks must have. */
function learnOrigin(
  cluster: SimulatedCluster,
  ledger: Ledger,
  intent: VmIntent,
  backups: ReadonlyMap<string, SimulatedBackup>,
): void {
  const job = cluster.view().backups.jobs.get(intent.restoreJobId ?? "");
  const backup = backups.get(job?.backupId ?? "");
  if (job !== undefined && intent.desiredState === "deleted") {
    // The restore has failed, and another VM may take a volume that it has not filled.
    for (const disk of (intent.volumes ?? []).flatMap(({ id }) => ledger.disks.get(id) ?? []))
      disk.expected = new Set([...disk.expected, EMPTY]);
  }
  for (const named of persistentDisksOf(intent)) {
    const disk = ledger.diskOf(intent.id, named);
    if (named.volumeId === undefined && intent.spec.acceptDiskLoss) disk.permits.add(REPLACEABLE);
    if (named.volumeId === undefined && intent.spec.lifetimeMs > 0) disk.isGivenUp = true;
    if (job === undefined || backup === undefined || disk.past.size > 1) continue;
    const renamed = Object.entries(job.restore?.volumes ?? {}).find(([, name]) => name === named.name);
    expectRestored(disk, backup.contents.get(renamed?.[0] ?? named.name));
    disk.isGivenUp ||= kindOfJob(job) === "test";
    if (job.restore?.mayBeComplete && named.volumeId !== undefined) allowForgottenVolume(ledger, disk, intent.id);
  }
}

/** A restore that is repeated gives its volume another ID, but keeps the file to which its guest has written. */
function allowForgottenVolume(ledger: Ledger, disk: LedgerDisk, vmId: string): void {
  const earlier = ledger.disks.values().find((each) => each !== disk && each.vmId === vmId && each.name === disk.name);
  if (earlier !== undefined) disk.permits.add({ accepts: (content) => earlier.expected.has(content), isDone: true });
}

/** A user can take the volume of a cancelled job from the trash, and its node may then report a complete file. */
function learnOriginOfVolume(
  cluster: SimulatedCluster,
  ledger: Ledger,
  job: BackupJob,
  backup: SimulatedBackup | undefined,
): void {
  const view = cluster.view();
  const isComplete = job.restore?.isComplete === true;
  if (isComplete && !view.backups.activeJobs.has(job.id)) return;
  const volume = view.objects(volumeKind).find(({ metadata }) => metadata.created?.operationId.startsWith(job.id));
  if (volume === undefined || dataOf(volume).deletion !== undefined) return;
  // The volume has its file before the job says so, and a user can delete it in between.
  if (!isComplete && completeFilesOf(dataOf(volume)).length === 0) return;
  const [original = ""] = Object.keys(job.restore?.volumes ?? {});
  const disk = ledger.diskOf("", { name: volume.metadata.name, volumeId: volume.metadata.id });
  if (disk.past.size === 1) expectRestored(disk, backup?.contents.get(original));
}

function expectRestored(disk: LedgerDisk, content = EMPTY): void {
  disk.expected = new Set([content]);
  disk.past.add(content);
  disk.hasRotted ||= content === GARBAGE;
  // Until a guest writes to it, its content is also that of the original, and a job that fails deletes it.
  disk.isAtRisk = true;
}
