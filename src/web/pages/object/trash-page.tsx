/** Deleted VMs and volumes whose data still exists. */
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { commandInProject } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { listAll } from "../data/node-calls.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Empty, Loaded, PageHeader, Time } from "../parts/parts.tsx";
import { type Column, Incomplete, Table } from "../parts/table.tsx";

export function TrashPage() {
  const list = usePolled(({ trash }, call) =>
    listAll(
      (pageToken) => trash.listTrash({ pageToken }, call),
      ({ items }) => items,
    ),
  );
  const changes = useChanges(list.reload);
  const columns: readonly Column<TrashItem>[] = [
    { title: "Name", kind: "name", cell: ({ name }) => name },
    { title: "Kind", cell: ({ kind }) => (kind === "vm" ? "VM" : kind) },
    { title: "Size", kind: "number", shownFrom: "medium", cell: ({ sizeBytes }) => approximateSize(Number(sizeBytes)) },
    { title: "Deleted", shownFrom: "medium", cell: ({ deleteTime }) => <Time at={deleteTime} /> },
    { title: "Gone for good", shownFrom: "medium", cell: ({ purgeTime }) => <Time at={purgeTime} /> },
    {
      title: "Actions",
      kind: "controls",
      cell: (item) =>
        [restoring(item), purging(item)].map((change) => (
          <ChangeButton key={change.answer} changes={changes} change={change} subject={item.name} />
        )),
    },
  ];
  return (
    <>
      <PageHeader title="Trash">
        <p class="muted">
          The deletion of these VMs and volumes can still be undone. A VM comes back stopped, with those of its volumes
          that are free.
        </p>
      </PageHeader>
      <Loaded of={list}>
        {({ items, isComplete }) => (
          <>
            {items.length === 0 ? (
              <Empty>The trash is empty.</Empty>
            ) : (
              <Table label="Deleted VMs and volumes" columns={columns} rows={items} keyOf={({ id }) => id} />
            )}
            {isComplete ? null : <Incomplete count={items.length} command={commandInProject("trash", "list")} />}
          </>
        )}
      </Loaded>
      {changes.dialog}
    </>
  );
}

function restoring({ id, name }: TrashItem): Change {
  return {
    title: `Restore ${name}`,
    consequence: undefined,
    command: () => commandInProject("trash", "restore", id),
    answer: "Restore",
    run: ({ trash }, { operationId }) => trash.restoreFromTrash({ item: id, operationId }),
  };
}

function purging({ id, name }: TrashItem): Change {
  return {
    title: `Purge ${name}?`,
    consequence: "Its data is deleted for good. This cannot be undone.",
    command: () => commandInProject("trash", "purge", id),
    answer: "Purge",
    isDangerous: true,
    run: ({ trash }, { operationId }) => trash.purgeFromTrash({ item: id, operationId }),
  };
}
