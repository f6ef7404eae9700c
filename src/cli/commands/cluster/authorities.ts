/** `blixard cluster authorities` and `blixard cluster replace-authorities` */
import {
  ClusterService,
  type GetAuthoritiesResponse,
  GetAuthoritiesResponseSchema,
} from "#gen/api/blixard/v1/cluster_pb.ts";
import { removedServersText } from "#view/cluster-texts.ts";
import { someNames } from "#view/counts.ts";
import type { Property } from "#view/property.ts";
import { ageText } from "#view/time.ts";
import { defineCommand } from "../../command.ts";
import { confirm, deletionOptions } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { changeOptions, nodeOptions } from "../../node-options.ts";
import { renderProperties, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { startLimit, type Unfinished, VM_TIMEOUT_MS, waitFor, waitOptions } from "../../wait.ts";

const MAXIMUM_NAMES = 20;

export const clusterAuthorities = defineCommand({
  summary: "Shows the certificate authorities, and their replacement.",
  description:
    "While the authorities are being replaced, it shows the step and the nodes for which that waits. It also names the nodes that have missed a replacement, and the users with a device that still trusts an old authority.",
  options: nodeOptions,
  examples: { "Show how far a replacement is": "blixard cluster authorities" },
  readOnly: true,
  run: async (context) => {
    await show(context, await context.node.client(ClusterService).getAuthorities({}));
  },
});

export const clusterReplaceAuthorities = defineCommand({
  summary: "Replaces the certificate authorities at once.",
  description:
    "Use this after you have removed a server whose disk somebody else may have. Afterwards, the cluster accepts nothing that an old authority has signed. Guests keep running, and logins move to the new authority by themselves. All servers must run, or be removed first. Then run `blixard cluster key replace`. See docs/how-to/stolen-machine.md.",
  options: { yes: deletionOptions.yes, ...waitOptions, ...changeOptions },
  examples: { "Lock out a stolen server": "blixard cluster replace-authorities --wait" },
  run: async (context, _arguments, { yes, wait, timeout = VM_TIMEOUT_MS, operationId = "" }) => {
    await context.node.open();
    const cluster = context.node.client(ClusterService);
    const loss =
      "This revokes all tokens, and ends open sessions and migrations once. Nodes that are down meanwhile need a token to return.";
    await confirm(context, loss, yes);
    const { revision } = await cluster.replaceAuthorities({ operationId });
    if (!wait) return show(context, await cluster.getAuthorities({}));
    const done = await waitFor(context, startLimit(timeout), {
      name: "the replacement",
      goal: "complete",
      label: "authorities",
      hint: "`blixard cluster authorities` shows it.",
      async *read(call) {
        yield await cluster.getAuthorities({}, call);
      },
      intervalMs: 500,
      judge: (state) => (state.step === 0 && state.revision >= revision ? undefined : unfinished(state)),
    });
    await show(context, done);
    await context.printer.note("A server also has the key of the secrets. `blixard cluster key replace` replaces it.");
  },
});

function unfinished(state: GetAuthoritiesResponse): Unfinished {
  const waiting = state.pendingNodes.length === 0 ? "" : `; waiting for ${names(state.pendingNodes)}`;
  const detail = state.step === 0 ? "the server has not seen the request yet" : `${stepText(state)}${waiting}`;
  const hint =
    "The work continues. If a server is down, start it, or remove it with `blixard node remove NODE --force`.";
  return { state: "replacing", detail, reason: detail, hint };
}

function show({ printer, io }: CommandContext, state: GetAuthoritiesResponse): Promise<void> {
  return printer.message(GetAuthoritiesResponseSchema, state, (layout) => lines(state, io.now(), layout));
}

function lines(state: GetAuthoritiesResponse, nowMs: number, layout: TableLayout): readonly string[] {
  const { step, replaceTime, missedNodes, pendingUsers, removedServers } = state;
  const last = replaceTime === undefined ? "none so far" : `complete since ${ageText(replaceTime, nowMs)}`;
  const properties: readonly Property[] = [
    ["For nodes and users", state.nodeAuthorities.join(", ")],
    ["For the store", state.storeAuthorities.join(", ")],
    ["Replacement", step === 0 ? last : `running for ${ageText(state.startTime, nowMs)}, ${stepText(state)}`],
    ["Waiting for", names(state.pendingNodes)],
    ["Nodes left behind", names(missedNodes)],
    ["Users not moved", names(pendingUsers)],
  ];
  const notes = [
    missedNodes.length > 0 &&
      "A node that was left behind needs a token: `blixard cluster token create --role node --name NODE`. Start it once with --join.",
    pendingUsers.length > 0 && "A user's device trusts the old authority until its next command.",
    step === 0 && removedServers.length > 0 && removedServersText(removedServers),
  ].flatMap((note) => (note === false ? [] : [printable(note)]));
  return [...renderProperties(properties, layout), ...(notes.length === 0 ? [] : ["", ...notes])];
}

function stepText({ step, stepCount, stepDescription }: GetAuthoritiesResponse): string {
  return `step ${step} of ${stepCount}: ${stepDescription}`;
}

function names(all: readonly string[]): string {
  return someNames(all, MAXIMUM_NAMES);
}
