/** `blixard trash list`, `restore` and `purge` */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import {
  ListTrashResponseSchema,
  PurgeFromTrashResponseSchema,
  type RestoreFromTrashRequestSchema,
  RestoreFromTrashResponseSchema,
  type TrashItem,
  TrashService,
} from "#gen/api/blixard/v1/trash_pb.ts";
import { TRASH_MS } from "#disks/rules/disk-set.ts";
import { ageText } from "#view/time.ts";
import {
  canRestore,
  keptDataText,
  kindText,
  ownerText,
  purgeLossText,
  restoredSentences,
  restoreLossText,
  sizeText,
} from "#view/trash-texts.ts";
import { pagesOf } from "../client/node-connection.ts";
import { defineCommand, flag, textOption } from "../command.ts";
import { confirm, deletionOptions } from "../confirm.ts";
import type { CommandContext } from "../context.ts";
import { allProjectsOption, changeOptions, nodeOptions } from "../node-options.ts";
import { type Column, withProjectColumn } from "../output/table.ts";
import { usageError } from "../usage-error.ts";

const itemArgument = { description: "ID of the item, or a name that only one item has." };
const confirmedOptions = { yes: deletionOptions.yes, ...changeOptions };
const HOUR_MS = 3_600_000;

export const trashList = defineCommand({
  summary: "Lists what can be restored.",
  description:
    "A deleted VM, volume or secret stays for a day, and a secret also while data may need it. Older data stays until the newer data has proved good. The other items stay until you restore or purge them: a differing copy that a repair has replaced, and found disks and orphaned VMs, of which the cluster has no record.",
  options: { allProjects: allProjectsOption, ...nodeOptions },
  examples: { "Show what can be restored": "blixard trash list" },
  readOnly: true,
  async run(context, _arguments, { allProjects }) {
    const items = await listItems(context, { allProjects });
    const nowMs = context.io.now();
    const columns: readonly Column<TrashItem>[] = [
      { title: "NAME", value: ({ name }) => name || "(unknown)" },
      { title: "KIND", value: ({ kind }) => kind },
      { title: "ID", value: ({ id }) => id },
      { title: "STATE", value: ({ state }) => state },
      { title: "SIZE", align: "right", value: sizeText },
      { title: "NODES", value: ({ nodeIds }) => nodeIds.join(", ") },
      { title: "AGE", align: "right", value: ({ time }) => ageText(time, nowMs) },
      { title: "LEFT", align: "right", value: (item) => timeLeftText(item, nowMs) },
      { title: "WHY", value: ({ reason }) => reason },
    ];
    await context.printer.list(ListTrashResponseSchema, create(ListTrashResponseSchema, { items }), {
      rows: items,
      columns: withProjectColumn(columns, allProjects),
      whenEmpty: "The trash is empty.",
    });
  },
});

export const trashRestore = defineCommand({
  summary: "Brings a VM, a volume or a secret back, or older data.",
  description:
    "A deleted VM comes back stopped, with its volumes and secrets, also with those in the trash. An orphaned VM keeps its running guest. Any other item replaces the present data of its VM, which must be stopped or lost, or of its lost volume. If later writes or a volume are lost, the command says which, and needs a confirmation.",
  arguments: { item: { ...itemArgument, optional: true } },
  options: {
    as: textOption("NAME", "Another name for a deleted or orphaned item (default: the one that it had)."),
    allOrphans: flag("Restore every orphaned VM whose settings are known, in all projects unless you give --project."),
    ...confirmedOptions,
  },
  examples: {
    "Undo the deletion of a volume": "blixard trash restore pgdata",
    "Continue a VM from its older disks": "blixard trash restore 5f0c2a9be417",
    "Get all VMs back after the store was replaced": "blixard trash restore --all-orphans",
  },
  async run(context, { item: given }, { as: newName = "", allOrphans, yes, project, operationId = "" }) {
    if ((given === undefined) !== allOrphans) usageError("name one item, or use --all-orphans");
    if (given === undefined) {
      if (newName || operationId) usageError("--all-orphans cannot be combined with --as or --operation-id");
      return restoreOrphans(context, { allProjects: project === undefined });
    }
    const { item, reference } = await findItem(context, given);
    const loss = item && restoreLossText(item);
    if (loss !== undefined) await confirm(context, loss, yes);
    const acceptMissingVolumes = item !== undefined && item.missingVolumes.length > 0;
    return restore(context, { item: reference, newName, acceptMissingVolumes, operationId });
  },
});

export const trashPurge = defineCommand({
  summary: "Deletes the data for good.",
  description:
    "This cannot be undone. On a terminal, the command asks first. A script needs --yes, unless a user has deleted the item before. Older data can only be purged while its VM runs, or while its volume is available.",
  arguments: { item: itemArgument },
  options: confirmedOptions,
  examples: { "Free the space of a deleted volume now": "blixard trash purge pgdata" },
  async run(context, { item: given }, { yes, operationId = "" }) {
    const { node, io, printer } = context;
    const { item, reference } = await findItem(context, given);
    const isAsked = io.stdin.isTerminal && !yes;
    if (item !== undefined && (item.state !== "deleted" || isAsked)) await confirm(context, purgeLossText(item), yes);
    const response = await node.client(TrashService).purgeFromTrash({ item: reference, operationId });
    const { state = "deleted", name = "" } = response.item ?? {};
    const data = state === "deleted" ? "data" : `${state} data`;
    const outcome = `the ${data} of ${name || given} is being deleted for good`;
    await printer.outcome(PurgeFromTrashResponseSchema, response, outcome);
  },
});

async function listItems({ node }: CommandContext, selection: { readonly allProjects: boolean }) {
  const pages = await pagesOf(node.client(TrashService).listTrash, selection);
  return pages.flatMap(({ items }) => items);
}

/**
 * A repeated operation finds no item, and must send the same reference as before. So only the name of a single disk set,
 * which the API does not accept, is replaced by its ID.
 */
async function findItem(context: CommandContext, given: string) {
  const items = await listItems(context, { allProjects: false });
  const named = items.filter(({ id, name }) => id === given || name === given);
  // The API chooses in the same way.
  const matches = named.every(({ kind }) => kind === "secret") ? named : named.filter(({ kind }) => kind !== "secret");
  if (matches.length > 1) {
    const choices = matches.map((match) => `${match.id}: ${kindText(match)}, ${keptDataText(match)}`);
    usageError(
      `${matches.length} items in the trash are named ${given}`,
      `Choose one by its ID. ${choices.join("; ")}.`,
    );
  }
  const [item] = matches;
  return { item, reference: item === undefined || item.id === item.ownerId ? given : item.id };
}

async function restoreOrphans(context: CommandContext, selection: { readonly allProjects: boolean }): Promise<void> {
  const { printer } = context;
  const orphans = (await listItems(context, selection)).filter(({ state }) => state === "orphaned");
  if (orphans.length === 0 && printer.format === "table") await printer.lines(["There is no orphan to restore."]);
  for (const orphan of orphans) {
    const doubt = restoreLossText(orphan);
    if (doubt !== undefined && canRestore(orphan)) await printer.warn(doubt);
    if (canRestore(orphan)) await restore(context, { item: orphan.id, project: orphan.project });
    else await printer.warn(`${ownerText(orphan)} stays in the trash, because its settings are unknown`);
  }
}

async function restore(
  { node, printer }: CommandContext,
  request: MessageInitShape<typeof RestoreFromTrashRequestSchema>,
): Promise<void> {
  const response = await node.client(TrashService).restoreFromTrash(request);
  const sentences = response.item === undefined ? [] : restoredSentences(response.item);
  await printer.outcome(RestoreFromTrashResponseSchema, response, ...sentences);
}

function timeLeftText({ purgeTime }: TrashItem, nowMs: number): string {
  if (purgeTime === undefined) return "";
  // A later time comes from a clock that was ahead, and the leader does not wait for it.
  const hours = Math.floor(Math.min(timestampMs(purgeTime) - nowMs, TRASH_MS) / HOUR_MS);
  return hours < 1 ? "<1h" : `${hours}h`;
}
