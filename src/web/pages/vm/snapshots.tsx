/** Snapshots of a VM's disks, and the VMs that have some. */
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { type Vm, VmService, type VmSnapshot, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { someNames } from "#view/counts.ts";
import { snapshotDisksText, snapshotGuestText, snapshotRestoredLines } from "#view/image-texts.ts";
import { vmPath } from "#view/paths.ts";
import { canRestoreSnapshot, whyNoSnapshot } from "#view/vm-actions.ts";
import { commandInProject, quoteInProject } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { usePolled } from "../data/live-data.ts";
import { useVmSearch } from "../data/vm-search.ts";
import { type Change, ChangeButton, changesColumn, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { Empty, Loaded, PageHeader, Paragraph, Section, Sentence, Time } from "../parts/parts.tsx";
import { joinSentences } from "../parts/results.tsx";
import { type Column, PAGE_LENGTH, pageInAddress, Table } from "../parts/table.tsx";

const INTERVAL_MS = 30_000;
const NAMED_SNAPSHOTS = 8;

export function SnapshotsPage() {
  const { page, setPage } = pageInAddress("page");
  const found = useVmSearch(page, () => ({ hasSnapshots: true, page, pageSize: PAGE_LENGTH }));
  const columns: readonly Column<Vm>[] = [
    { title: "VM", kind: "name", cell: ({ name }) => <Link href={`${vmPath(name)}/storage`}>{name}</Link> },
    {
      title: "Snapshots, newest first",
      kind: "prose",
      cell: ({ status }) => <Sentence text={someNames(status?.snapshots.toReversed() ?? [], NAMED_SNAPSHOTS)} />,
    },
    { title: "Node", shownFrom: "medium", cell: ({ status }) => status?.nodeId },
  ];
  return (
    <>
      <PageHeader title="Snapshots">
        <p class="muted">
          A snapshot has all disks of a VM at one moment. Create and restore it on the VM's tab Storage.
        </p>
      </PageHeader>
      <Loaded of={found}>
        {({ vms, matchCount: count }) =>
          count === 0 ? (
            <Empty>No VM has a snapshot.</Empty>
          ) : (
            <Table
              label="VMs with snapshots"
              columns={columns}
              rows={vms}
              keyOf={({ id }) => id}
              paging={{ page, setPage, count }}
            />
          )
        }
      </Loaded>
    </>
  );
}

export function VmSnapshots({ vm }: { readonly vm: Vm }) {
  const names = vm.status?.snapshots ?? [];
  const snapshots = usePolled(
    async ({ vms }, call) => (names.length === 0 ? [] : (await vms.listVmSnapshots({ vm: vm.id }, call)).snapshots),
    { revision: names.join(), intervalMs: INTERVAL_MS },
  );
  const changes = useChanges(snapshots.reload);
  const changesOf = (snapshot: VmSnapshot) => [
    ...(canRestoreSnapshot(vm) ? [restoring(vm, snapshot)] : []),
    deleting(vm, snapshot.name),
  ];
  const obstacle = whyNoSnapshot(vm);
  const needsStop = useMay()(VmService.method.restoreVmSnapshot) && names.length > 0 && !canRestoreSnapshot(vm);
  const columns: readonly Column<VmSnapshot>[] = [
    { title: "Name", kind: "name", cell: ({ name }) => name },
    { title: "Disks", shownFrom: "medium", cell: snapshotDisksText },
    { title: "Guest", shownFrom: "medium", cell: snapshotGuestText },
    { title: "Created", shownFrom: "medium", cell: ({ createTime }) => <Time at={createTime} /> },
    changesColumn(changes, ({ name }) => name, changesOf),
  ];
  const buttons = (
    <div class="actions">
      {obstacle === undefined && (
        <ChangeButton changes={changes} change={creating(vm)}>
          Create a snapshot
        </ChangeButton>
      )}
      {vm.status?.state === VmState.RUNNING ? (
        <ChangeButton changes={changes} change={savingAsTemplate(vm)}>
          Save as a template
        </ChangeButton>
      ) : null}
    </div>
  );
  return (
    <Section title="Snapshots" aside={buttons}>
      <Loaded of={snapshots}>
        {(rows) =>
          rows.length === 0 ? (
            <Paragraph class="muted" text={obstacle ?? `${vm.name} has no snapshots.`} />
          ) : (
            <Table label="Snapshots" columns={columns} rows={rows.toReversed()} keyOf={({ name }) => name} />
          )
        }
      </Loaded>
      {needsStop && <p class="muted">To restore a snapshot, stop {vm.name} first.</p>}
      {changes.dialog}
    </Section>
  );
}

function creating(vm: Vm): Change {
  return {
    method: VmService.method.createVmSnapshot,
    title: `Create a snapshot of ${vm.name}`,
    consequence:
      "It has all disks and volumes as they are now, but not the guest's memory. The guest may keep running.",
    nameLabel: "Name of the snapshot",
    command: (name) => commandInProject("vm", "snapshot", "create", vm.name, name),
    answer: "Create",
    async run({ vms }, { name, operationId }) {
      await vms.createVmSnapshot({ vm: vm.id, name, operationId });
      return { text: `${vm.name} has the snapshot ${name}.` };
    },
  };
}

function restoring(vm: Vm, { name, disks }: VmSnapshot): Change {
  const volumes = vm.volumes.map((volume) => volume.name).filter((volume) => disks.includes(volume));
  const ofVolumes =
    volumes.length === 0 ? "" : `, and to its ${volumes.length === 1 ? "volume" : "volumes"} ${volumes.join(", ")},`;
  return {
    method: VmService.method.restoreVmSnapshot,
    title: `Restore ${name}?`,
    consequence: `What was written since this snapshot to the disks of ${vm.name}${ofVolumes} is lost, unless another snapshot has it.`,
    command: () => commandInProject("vm", "snapshot", "restore", vm.name, name),
    answer: "Restore",
    isDangerous: true,
    async run({ vms }, { operationId }) {
      const { snapshot } = await vms.restoreVmSnapshot({ vm: vm.id, name, operationId });
      const lines = snapshotRestoredLines(vm.name, name, snapshot, quoteInProject);
      return { text: joinSentences([...lines, `Start ${vm.name} to use them`]), isPartial: lines.length > 1 };
    },
  };
}

function deleting(vm: Vm, name: string): Change {
  return {
    method: VmService.method.deleteVmSnapshot,
    title: `Delete ${name}?`,
    consequence: `The disks of ${vm.name} and its other snapshots do not change. This cannot be undone.`,
    command: () => commandInProject("vm", "snapshot", "delete", vm.name, name),
    answer: "Delete",
    isDangerous: true,
    async run({ vms }, { operationId }) {
      await vms.deleteVmSnapshot({ vm: vm.id, name, operationId });
      return { text: `The snapshot ${name} is deleted.` };
    },
  };
}

function savingAsTemplate(vm: Vm): Change {
  return {
    method: TemplateService.method.createTemplate,
    title: `Save ${vm.name} as a template`,
    consequence:
      "The guest is paused for about a second. VMs from the template continue where it is now, with all that is in its memory and on its disk. Programs that run now may repeat their trace IDs in those VMs.",
    nameLabel: "Name of the template",
    command: (name) => commandInProject("template", "create", name, "--vm", vm.name),
    answer: "Save",
    async run({ templates }, { name, operationId }) {
      await templates.createTemplate({ vm: vm.id, name, operationId });
      return { text: `${vm.name} is saved as the template ${name}.`, opens: "/templates" };
    },
  };
}
