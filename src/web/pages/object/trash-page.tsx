/** Everything that can be restored. */
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { canRestore, kindText, purgeLossText, restoreLossText, sizeText } from "#view/trash-texts.ts";
import { commandInProject } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { listAll } from "../data/node-calls.ts";
import { type Change, changesColumn, useChanges } from "../parts/changes.tsx";
import { PageHeader, Time } from "../parts/parts.tsx";
import { type Column, ListTable } from "../parts/table.tsx";

export function TrashPage() {
  const list = usePolled(({ trash }, call) => listAll(trash.listTrash, call, ({ items }) => items));
  const changes = useChanges(list.reload);
  const changesOf = (item: TrashItem) => (canRestore(item) ? [restoring(item), purging(item)] : [purging(item)]);
  const command = commandInProject("trash", "list");
  const columns: readonly Column<TrashItem>[] = [
    { title: "Name", kind: "name", cell: ({ name }) => name || "(unknown)" },
    { title: "Kind", shownFrom: "medium", cell: kindText },
    { title: "State", cell: ({ state }) => state },
    { title: "Why", kind: "prose", shownFrom: "medium", cell: ({ reason }) => reason },
    { title: "Size", kind: "number", shownFrom: "wide", cell: sizeText },
    { title: "Since", shownFrom: "medium", cell: ({ time }) => <Time at={time} /> },
    { title: "Gone for good", shownFrom: "medium", cell: ({ purgeTime }) => <Time at={purgeTime} /> },
    changesColumn(changes, ({ name, id }) => name || id, changesOf),
  ];
  return (
    <>
      <PageHeader title="Trash">
        <p class="muted">
          Deleted VMs, volumes and secrets, older data, and what nodes have without a record. A deleted VM comes back
          stopped, with its volumes and secrets. If a restore loses later writes or a volume, you are asked first.
        </p>
      </PageHeader>
      <ListTable label="Items in the trash" list={list} columns={columns} keyOf={({ id }) => id} command={command}>
        The trash is empty.
      </ListTable>
      {changes.dialog}
    </>
  );
}

function restoring(item: TrashItem): Change {
  const { id, name } = item;
  const consequence = restoreLossText(item);
  const acceptMissingVolumes = item.missingVolumes.length > 0;
  return {
    title: `Restore ${name}${consequence === undefined ? "" : "?"}`,
    consequence,
    command: () => commandInProject("trash", "restore", id),
    answer: "Restore",
    isDangerous: consequence !== undefined,
    run: ({ trash }, { operationId }) => trash.restoreFromTrash({ item: id, acceptMissingVolumes, operationId }),
  };
}

function purging(item: TrashItem): Change {
  const { id, name } = item;
  return {
    title: `Purge ${name || id}?`,
    consequence: purgeLossText(item),
    command: () => commandInProject("trash", "purge", id),
    answer: "Purge",
    isDangerous: true,
    run: ({ trash }, { operationId }) => trash.purgeFromTrash({ item: id, operationId }),
  };
}
