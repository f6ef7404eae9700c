/** The commands that change a group: `create`, `update`, `scale`, `undo`, `promote`, `restart` and `delete`. */
import { type Group, GroupSchema, GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { groupFields } from "#kinds/declared/group/group-spec.ts";
import { servingText, verdictText } from "#kinds/declared/group/group-texts.ts";
import { assignedOf, isInProgress, targetOf, versionOf } from "#kinds/declared/group/versions.ts";
import { nameOf, type ObjectOf } from "#kinds/kind.ts";
import { describeObject } from "#kinds/object-errors.ts";
import { countText } from "#view/counts.ts";
import { defineCommand, option } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { requireWithin } from "../../field-options.ts";
import { changeOptions } from "../../node-options.ts";
import { wholeNumber } from "../../values.ts";
import { startLimit, VM_TIMEOUT_MS, waitFor, type WaitOptions, waitOptions } from "../../wait.ts";
import { connect, nameArgument, objectCommands, report } from "../object-commands.ts";
import { followRelease } from "./follow-release.ts";
import { parseVersion } from "./show.ts";

const groupArguments = { name: nameArgument(groupKind) };
const groupOptions = { ...waitOptions, ...changeOptions };

async function finish(
  context: CommandContext,
  answer: Group,
  options: Partial<WaitOptions>,
  outcome: string,
): Promise<void> {
  if (options.wait !== true) return report(context, groupKind, answer as ObjectOf, outcome);
  const group = await followRelease(context, answer, options);
  const target = targetOf(answer);
  const released = isInProgress(target) ? versionOf(group, target?.number ?? 0) : undefined;
  const verdict = released?.release?.evidence === undefined ? "" : ` (${verdictText(released)})`;
  const result = `runs version ${assignedOf(group).goodVersion}, and ${servingText(group)}${verdict}`;
  await report(context, groupKind, group as ObjectOf, result);
}

export const groupCreate = objectCommands.create(groupKind, {
  description:
    "Members get the group's labels and the label group=NAME, by which a service can select them. They are spread over the nodes, and return after any exit. With --wait, the command returns when all of them serve.",
  finish: (context, group, options) => finish(context, group as Group, options, "is created"),
});

export const groupUpdate = objectCommands.update(groupKind, {
  description:
    "Labels, limits and rules for the placement change at once. Any other setting of the members starts a release, which is rolled back if the new version is worse. With --wait, the command then fails with the reason. Variables, secrets, disks and volumes are added to those of the group.",
  examples: {
    "Release a new image": "blixard group update web --image web-2 --wait",
    "Let the load decide the count": "blixard group update web --min 2 --max 10 --cpu-target 70",
  },
  finish(context, object, options) {
    const group = object as Group;
    const target = targetOf(group);
    return finish(
      context,
      group,
      options,
      `is updated${isInProgress(target) ? `, and releases version ${target?.number}` : ""}`,
    );
  },
});

export const groupScale = defineCommand({
  summary: "Changes the number of members.",
  description:
    "A group that scales itself continues from the new count, which must be within its limits. Otherwise, the count stays until you apply a file with another one.",
  arguments: {
    ...groupArguments,
    count: { description: "Number of members. With 0, the group keeps only its settings." },
  },
  options: groupOptions,
  examples: { "Run five members": "blixard group scale web 5 --wait" },
  async run(context, { name, count: text }, { operationId = "", ...options }) {
    const count = requireWithin(groupFields.count, wholeNumber(text), text, String);
    const group = await context.node.client(GroupService).scaleGroup({ name, count, operationId });
    await finish(context, group, options, `is scaled to ${countText(count, "member")}`);
  },
});

export const groupUndo = defineCommand({
  summary: "Rolls back the release in progress, or rolls back to an earlier version.",
  description:
    "The earlier version gets a new number, and is released without its job and without a canary. Labels, limits and the values of secrets stay. The group's settings stay, too: correct them, or the next apply or update releases them again.",
  arguments: groupArguments,
  options: {
    to: option("VERSION", "Version to return to (default: the last good one before the newest).", parseVersion),
    ...groupOptions,
  },
  examples: { "Go back": "blixard group undo web --wait", "Return to version 4": "blixard group undo web --to 4" },
  async run(context, { name }, { to: toVersion = 0, operationId = "", ...options }) {
    const group = await context.node.client(GroupService).undoGroup({ name, toVersion, operationId });
    const target = targetOf(group);
    const goal = isInProgress(target) ? `${target?.restores}, as version ${target?.number}` : target?.number;
    await finish(context, group, options, `returns to version ${goal}`);
  },
});

export const groupPromote = defineCommand({
  summary: "Accepts the canary now, so that the release goes on.",
  description:
    "The command only ends the comparison of the canary with the old members. The release still fails if its job fails, or if a new member does not serve.",
  arguments: groupArguments,
  options: groupOptions,
  examples: { "Do not wait for the comparison": "blixard group promote web --wait" },
  async run(context, { name }, { operationId = "", ...options }) {
    const group = await context.node.client(GroupService).promoteGroup({ name, operationId });
    await finish(context, group, options, `goes on with version ${targetOf(group)?.number}`);
  },
});

export const groupRestart = defineCommand({
  summary: "Replaces all members with new ones that have the same settings.",
  description: "It is a release of the good version under a new number, without its job and without a canary.",
  arguments: groupArguments,
  options: groupOptions,
  examples: { "Replace the members one by one": "blixard group restart web --wait" },
  async run(context, { name }, { operationId = "", ...options }) {
    const group = await context.node.client(GroupService).restartGroup({ name, operationId });
    await finish(context, group, options, `replaces its members, as version ${targetOf(group)?.number}`);
  },
});

export const groupDelete = defineCommand({
  summary: "Deletes a group with its members and its history.",
  description: "The members finish their requests first. They do not go to the trash. A volume stays, with its data.",
  arguments: groupArguments,
  options: groupOptions,
  examples: { "Delete a group": "blixard group delete web --wait" },
  async run(context, { name }, { operationId = "", wait, timeout = VM_TIMEOUT_MS }) {
    const group = await connect(context, groupKind).delete({ name, operationId }, {});
    if (wait) await waitForMembersToEnd(context, group, timeout, "deleted");
    await context.printer.outcome(
      GroupSchema,
      group as Group,
      `${describeObject(nameOf(groupKind, group))} is deleted`,
    );
  },
});

export async function waitForMembersToEnd(
  context: CommandContext,
  { metadata }: ObjectOf,
  timeoutMs: number,
  goal: "deleted" | "stopped",
): Promise<void> {
  const { id, name, project } = metadata;
  await waitFor(context, startLimit(timeoutMs), {
    name: `group ${name}`,
    goal,
    hint: `\`blixard vm list --label group=${name}\` shows the members that are left.`,
    async *read(call) {
      const { vms } = await context.node
        .client(VmService)
        .listVms({ project, filter: { labels: { group: name } } }, call);
      yield vms.filter(({ owner }) => owner?.id === id).length;
    },
    judge(left: number) {
      const reason = `it still has ${countText(left, "member")}`;
      return left === 0 ? undefined : { state: goal === "deleted" ? "deleting" : "stopping", detail: reason, reason };
    },
  });
}
