/** Everything that can be restored. */
import { type TrashItem, TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { objectPath, vmPath } from "#view/paths.ts";
import {
  canRestore,
  kindText,
  purgeLossText,
  restoredSentences,
  restoreLossText,
  sizeText,
} from "#view/trash-texts.ts";
import { commandInProject, quoteInProject } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { listAll } from "../data/node-calls.ts";
import { type Change, changesColumn, useChanges } from "../parts/changes.tsx";
import { PageHeader, Time } from "../parts/parts.tsx";
import { joinSentences, type Result } from "../parts/results.tsx";
import { byName, type Column, ListTable } from "../parts/table.tsx";

export function TrashPage() {
  const list = usePolled(async ({ trash }, call) => {
    const listed = await listAll(trash.listTrash, call, ({ items }) => items);
    return { ...listed, items: byName(listed.items, ({ name }) => name) };
  });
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
      <ListTable
        label="Items in the trash"
        list={list}
        columns={columns}
        keyOf={({ id }) => id}
        command={command}
        stacks
      >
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
    method: TrashService.method.restoreFromTrash,
    title: `Restore ${name}${consequence === undefined ? "" : "?"}`,
    consequence,
    otherNameLabel: "Another name",
    command: (newName) => commandInProject("trash", "restore", id, ...(newName === "" ? [] : ["--as", newName])),
    answer: "Restore",
    isDangerous: consequence !== undefined,
    async run({ trash }, { operationId, name: newName }) {
      const answer = await trash.restoreFromTrash({ item: id, newName, acceptMissingVolumes, operationId });
      return resultOf(answer.item ?? item);
    },
  };
}

function resultOf(item: TrashItem): Result {
  const { name, missingVolumes, replacedSecrets, droppedAddress, droppedPendingSettings } = item;
  const kind = kindNamed(item.kind);
  return {
    text: joinSentences(restoredSentences(item, quoteInProject)),
    link: [`Show ${name}`, kind === undefined ? vmPath(name) : objectPath(kind, name)],
    isPartial: missingVolumes.length + replacedSecrets.length > 0 || droppedAddress !== "" || droppedPendingSettings,
  };
}

function purging(item: TrashItem): Change {
  const { id, name } = item;
  return {
    method: TrashService.method.purgeFromTrash,
    title: `Purge ${name || id}?`,
    consequence: purgeLossText(item),
    command: () => commandInProject("trash", "purge", id),
    answer: "Purge",
    isDangerous: true,
    async run({ trash }, { operationId }) {
      await trash.purgeFromTrash({ item: id, operationId });
      return { text: `This data of ${name || id} is being deleted for good.` };
    },
  };
}
