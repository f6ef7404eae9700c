/** `blixard trash list`, `restore` and `purge` */
import { create } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import {
  ListTrashResponseSchema,
  PurgeFromTrashResponseSchema,
  RestoreFromTrashResponseSchema,
  type TrashItem,
  TrashService,
} from "#gen/api/blixard/v1/trash_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { ageText } from "#view/time.ts";
import { pagesOf } from "../client/node-connection.ts";
import { anyText, defineCommand, option } from "../command.ts";
import { confirmDeletion, deletionOptions } from "../confirm.ts";
import { nodeOptions, operationIdOption } from "../node-options.ts";
import { type Column, renderTable } from "../output/table.ts";
import { printable } from "../output/text.ts";

const itemArgument = { description: "Name or ID of a deleted VM or volume." };
const HOUR_MS = 3_600_000;

export const trashList = defineCommand({
  description: "Deleted volumes, and the persistent disks of deleted VMs, stay on their nodes for a day.",
  arguments: {},
  options: nodeOptions,
  examples: [{ command: "blixard trash list", explanation: "Show what can be restored" }],
  readOnly: true,
  async run({ node, io, printer, signal }) {
    const trash = await node.client(TrashService);
    const pages = await Array.fromAsync(pagesOf((pageToken) => trash.listTrash({ pageToken }, { signal })));
    const items = pages.flatMap((page) => page.items);
    const hoursLeft = ({ purgeTime }: TrashItem): number =>
      ((purgeTime ? timestampMs(purgeTime) : 0) - io.now()) / HOUR_MS;
    const columns: readonly Column<TrashItem>[] = [
      { title: "NAME", value: ({ name }) => name },
      { title: "KIND", value: ({ kind }) => kind },
      { title: "ID", value: ({ id }) => id },
      { title: "SIZE", align: "right", value: ({ sizeBytes }) => approximateSize(Number(sizeBytes)) },
      { title: "NODES", value: ({ nodeIds }) => nodeIds.join(", ") },
      { title: "DELETED", align: "right", value: ({ deleteTime }) => `${ageText(deleteTime, io.now())} ago` },
      {
        title: "LEFT",
        align: "right",
        value: (item) => (hoursLeft(item) < 1 ? "<1h" : `${Math.floor(hoursLeft(item))}h`),
      },
    ];
    await printer.message(ListTrashResponseSchema, create(ListTrashResponseSchema, { items }), (layout) =>
      items.length > 0 ? renderTable(columns, items, layout) : ["The trash is empty."],
    );
  },
});

export const trashRestore = defineCommand({
  description:
    "A VM comes back with its settings and its disks. It is stopped, and gets its volumes again if they exist and no other VM has them.",
  arguments: { item: itemArgument },
  options: {
    as: option("NAME", "Another name for it (default: the one that it had).", anyText),
    operationId: operationIdOption,
    ...nodeOptions,
  },
  examples: [{ command: "blixard trash restore pgdata", explanation: "Undo the deletion of a volume" }],
  async run({ node, printer, signal }, { item }, { as: newName = "", operationId = "" }) {
    const response = await (
      await node.client(TrashService)
    ).restoreFromTrash({ item, newName, operationId }, { signal });
    const { kind, name = item, missingVolumes = [] } = response.item ?? {};
    const line =
      kind === "vm" ? `VM ${name} is restored. To start it: blixard vm start ${name}` : `volume ${name} is restored`;
    const warnings = missingVolumes.map(
      (volume) =>
        `It lacks volume ${splitVolume(volume).name}, which is deleted, lost or in use. To attach it later: blixard volume attach ${volume} ${name}`,
    );
    await printer.message(RestoreFromTrashResponseSchema, response, () => [line, ...warnings].map(printable));
  },
});

export const trashPurge = defineCommand({
  description: "This cannot be undone. On a terminal, the command asks first.",
  arguments: { item: itemArgument },
  options: { yes: deletionOptions.yes, operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard trash purge pgdata", explanation: "Free the space of a deleted volume now" }],
  async run(context, { item }, { yes, operationId = "" }) {
    const { node, io, printer, signal } = context;
    if (!yes && io.stdin.isTerminal) await confirmDeletion(context, `the data of ${item}`, true);
    const response = await (await node.client(TrashService)).purgeFromTrash({ item, operationId }, { signal });
    await printer.message(PurgeFromTrashResponseSchema, response, () => [
      printable(`the data of ${response.item?.name ?? item} is being deleted for good`),
    ]);
  },
});
