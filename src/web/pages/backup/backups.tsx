/** Backups of one VM or of all, also of VMs that no longer exist, and the jobs that work on them. */
import { type Backup, type BackupJob, BackupJobState, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { isOfVolume } from "#kinds/declared/backup/backup-records.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { backupProperties, backupsText, checksText, jobStateText, jobText, subjectText } from "#view/backup-texts.ts";
import { backupPath, objectPath, tracePath, vmPath } from "#view/paths.ts";
import { secondText, timestampMs } from "#view/time.ts";
import { commandInProject, parameterOf } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { type Polled, usePolled } from "../data/live-data.ts";
import { listAll, type Listed } from "../data/node-calls.ts";
import { type Change, ChangeButton, type Changes, changesColumn, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { Loaded, PageHeader, Paragraph, Properties, Section, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Incomplete, Table } from "../parts/table.tsx";

const FOLLOW_JOB = "The table of jobs shows how it goes.";
const JOBS_OF_VM = 5;
/** The cluster reads the target again when it is asked for a backup that it does not know. */
const BACKUP_INTERVAL_MS = 60_000;

interface Known {
  readonly backups: Listed<Backup>;
  /** These explain why targets could not be read. */
  readonly problems: readonly string[];
  readonly jobs: readonly BackupJob[];
}

/** @param vm its name, or "" for all */
function useBackups(vm: string): Polled<Known> {
  return usePolled(async (calls, call) => {
    const problems = new Set<string>();
    const listBackups = (page: object) => calls.backups.listBackups({ ...page, vm }, call);
    const listJobs = (page: object) => calls.backups.listBackupJobs({ ...page, vm }, call);
    const backups = await listAll(listBackups, call, (page) => {
      for (const problem of page.problems) problems.add(problem);
      return page.backups;
    });
    const jobs = await listAll(listJobs, call, (page) => page.jobs);
    return { backups, problems: [...problems], jobs: jobs.items };
  });
}

export function BackupsPage() {
  const known = useBackups("");
  const changes = useChanges(known.reload);
  return (
    <>
      <PageHeader title="Backups">
        <p class="muted">
          A backup has a VM's settings and all its disks. Create one on the VM's tab Storage, or with a policy.
        </p>
      </PageHeader>
      <Section title="Of all VMs">
        <Loaded of={known}>{(value) => <Backups {...value} changes={changes} />}</Loaded>
      </Section>
      {changes.dialog}
    </>
  );
}

export function BackupPage({ id }: { readonly id: string }) {
  const target = parameterOf("target");
  const found = usePolled(({ backups }, call) => backups.getBackup({ backup: { name: id, target } }, call), {
    key: target,
    intervalMs: BACKUP_INTERVAL_MS,
  });
  return (
    <>
      <PageHeader title={found.value === undefined ? "Backup" : `Backup of ${found.value.vm}`} />
      <Section title="Details">
        <Loaded of={found}>{(backup) => <Properties of={backupProperties(backup, Date.now())} />}</Loaded>
      </Section>
    </>
  );
}

export function VmBackups({ vm }: { readonly vm: Vm }) {
  const known = useBackups(vm.name);
  const changes = useChanges(known.reload);
  const { value: summary = "" } = usePolled(async ({ vms }, call) =>
    backupsText((await vms.getVm({ vm: vm.id }, call)).vm?.backups, Date.now()),
  );
  const { value: targets } = usePolled(({ objects }, call) => objects(backupTargetKind).list({}, call));
  const mayAddTarget = useMay()(backupTargetKind.methods.create);
  const buttons = targets?.items.map(({ metadata: { name } }) => (
    <ChangeButton key={name} changes={changes} change={creating(vm, name)} />
  ));
  return (
    <Section
      title="Backups"
      aside={
        <div class="actions">
          {buttons?.length === 0 && mayAddTarget ? (
            <Link href={objectPath(backupTargetKind)}>Add a backup target</Link>
          ) : (
            buttons
          )}
        </div>
      }
    >
      {summary === "" ? null : <Paragraph text={summary} />}
      <Loaded of={known}>{(value) => <Backups {...value} changes={changes} hidesVm />}</Loaded>
      {changes.dialog}
    </Section>
  );
}

type BackupsProps = Known & { readonly changes: Changes; readonly hidesVm?: boolean };

const vmColumn: Column<Backup> = {
  title: "VM",
  kind: "name",
  cell: (backup) =>
    isOfVolume(backup) ? subjectText(backup) : <Link href={`${vmPath(backup.vm)}/storage`}>{backup.vm}</Link>,
};

function Backups({ backups, problems, jobs, changes, hidesVm = false }: BackupsProps) {
  const time: Column<Backup> = {
    title: "Taken",
    cell: (backup) => (
      <Link href={backupPath(backup)}>
        <Time at={backup.time} />
      </Link>
    ),
  };
  const columns: readonly Column<Backup>[] = [
    ...(hidesVm ? [{ ...time, kind: "name" } as const] : [vmColumn, time]),
    {
      title: "Target",
      shownFrom: "medium",
      cell: ({ target }) => <Link href={objectPath(backupTargetKind, target)}>{target}</Link>,
    },
    { title: "Policy", shownFrom: "wide", cell: ({ policy }) => policy },
    { title: "Size", kind: "number", shownFrom: "medium", cell: ({ sizeBytes }) => approximateSize(sizeBytes) },
    { title: "Added", kind: "number", shownFrom: "wide", cell: ({ storedBytes }) => approximateSize(storedBytes) },
    { title: "Verified", shownFrom: "medium", cell: checksText },
    changesColumn(changes, subjectOf, (backup) =>
      isOfVolume(backup) ? [restoring(backup)] : [testing(backup), restoring(backup)],
    ),
  ];
  const newestFirst = backups.items.toSorted(
    (left, right) => (timestampMs(right.time) ?? 0) - (timestampMs(left.time) ?? 0),
  );
  return (
    <>
      {problems.map((problem) => (
        <Paragraph key={problem} class="problem" text={problem} />
      ))}
      {newestFirst.length === 0 ? (
        <p class="muted">There are no backups.</p>
      ) : (
        <Table label="All backups" columns={columns} rows={newestFirst} keyOf={({ target, id }) => `${target} ${id}`} />
      )}
      {backups.isComplete ? null : (
        <Incomplete count={newestFirst.length} command={commandInProject("backup", "list")} />
      )}
      {jobs.length === 0 ? null : (
        <>
          <h3>The last jobs</h3>
          <Table
            label="Jobs"
            columns={jobColumns}
            rows={jobs.slice(hidesVm ? -JOBS_OF_VM : 0).reverse()}
            keyOf={({ id }) => id}
          />
        </>
      )}
    </>
  );
}

const jobMarks: Partial<Record<BackupJobState, string>> = {
  [BackupJobState.SUCCEEDED]: "running",
  [BackupJobState.FAILED]: "failed",
};

const jobColumns: readonly Column<BackupJob>[] = [
  { title: "Job", kind: "name", cell: ({ kind, vm, target }) => `${kind} ${vm || target}` },
  {
    title: "State",
    kind: "prose",
    cell: (job) => (
      <>
        <StateMark state={jobStateText(job)} kind={jobMarks[job.state] ?? "pending"} />
        <Paragraph class="muted small" text={job.failure?.message || jobText(job)} />
      </>
    ),
  },
  { title: "Requested", shownFrom: "medium", cell: ({ created }) => <Time at={created?.time} /> },
  {
    title: "Trace",
    shownFrom: "medium",
    kind: "controls",
    cell: ({ created }) => created?.trace && <Link href={tracePath(created.trace.traceId)}>Show trace</Link>,
  },
];

function subjectOf({ vm, time }: Backup): string {
  return `the backup of ${vm} from ${secondText(time)}`;
}

function creating(vm: Vm, target: string): Change {
  return {
    method: BackupService.method.createBackup,
    title: `Back ${vm.name} up to ${target}`,
    consequence: undefined,
    command: () => commandInProject("backup", "create", vm.name, "--target", target),
    answer: `Back up to ${target}`,
    async run({ backups }, { operationId }) {
      await backups.createBackup({ vm: vm.id, target, operationId });
      return { text: `The backup of ${vm.name} has begun. ${FOLLOW_JOB}` };
    },
  };
}

function testing(backup: Backup): Change {
  const { id, target } = backup;
  return {
    method: BackupService.method.verifyBackup,
    title: `Test ${subjectOf(backup)}?`,
    consequence:
      "It is restored into a sealed network, and deleted when its guest is ready. Until then, it needs room on a node.",
    command: () => commandInProject("backup", "verify", id, "--target", target, "--boot"),
    answer: "Test",
    async run({ backups }, { operationId }) {
      await backups.verifyBackup({ backup: { name: id, target }, boot: true, operationId });
      return { text: `The test has begun. ${FOLLOW_JOB}` };
    },
  };
}

function restoring(backup: Backup): Change {
  const { id, target } = backup;
  return {
    method: BackupService.method.restoreBackup,
    title: `Restore ${subjectOf(backup)}`,
    consequence: isOfVolume(backup)
      ? "This creates a volume with the backup's data. No other data changes."
      : "This creates a VM with the backup's settings and data, and starts it in the same network. No other VM changes.",
    nameLabel: `Name of the new ${isOfVolume(backup) ? "volume" : "VM"}`,
    command: (name) => commandInProject("backup", "restore", id, "--target", target, "--as", name),
    answer: "Restore",
    async run({ backups }, { name, operationId }) {
      await backups.restoreBackup({ name, operationId, backup: { name: id, target } });
      return {
        text: `The restore as ${name} has begun. ${FOLLOW_JOB}`,
        opens: "/backups",
        link: [`Show ${name}`, isOfVolume(backup) ? objectPath(volumeKind, name) : vmPath(name)],
      };
    },
  };
}
