/** `blixard applies` and `undo` */
import {
  type Apply,
  ApplyResponseSchema,
  ApplyService,
  GetApplyResponseSchema,
  ListAppliesResponseSchema,
  type PlannedChange,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { GetTraceResponseSchema, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { applyProperties, applyReason, applyStateName, applySubject, applyTitle } from "#view/apply-texts.ts";
import { secondText } from "#view/time.ts";
import { anyText, defineCommand, flag, repeated, textOption } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { changeOptions, nodeOptions } from "../../node-options.ts";
import { type Column, renderProperties } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";
import { waitForAnswer, waitOptions } from "../../wait.ts";
import { traceLines, waterfallOptions } from "../vm/trace.ts";
import { consentOf, consentOptions } from "./consent-options.ts";
import { followApply } from "./follow-apply.ts";
import { changeLines, leftDataLines, summaryLine } from "./plan-view.ts";
import { findStackOfFolder } from "./stack-of-folder.ts";

const traceIdOf = ({ created }: Apply): string => created?.trace?.traceId ?? "";

const columns: readonly Column<Apply>[] = [
  { title: "ID", value: ({ id }) => id },
  { title: "TIME", value: ({ created }) => secondText(created?.time) },
  { title: "STACK", value: applyTitle },
  { title: "AUTHOR", value: ({ created }) => created?.caller ?? "" },
  { title: "RESULT", value: applyStateName },
  { title: "TRACE", value: traceIdOf },
  { title: "WHY", value: applyReason },
];

export const applies = defineCommand({
  summary: "Lists the applies of a project, or shows one with its changes.",
  arguments: { id: { description: "ID of an apply.", optional: true } },
  options: {
    allProjects: flag("List the applies of all projects that you may see.", { short: "A" }),
    trace: flag("Show the trace of the apply."),
    ...waterfallOptions,
    ...nodeOptions,
  },
  examples: {
    "Who has applied what, and how did it end?": "blixard applies",
    "See where the time of one went": "blixard applies 3f9c01ab7e --trace",
  },
  readOnly: true,
  async run(context, { id }, { allProjects, trace, ...shown }) {
    const { node, io, printer } = context;
    if (id === undefined) {
      if (trace) usageError("--trace needs the ID of an apply", "`blixard applies` lists them.");
      const list = await node.client(ApplyService).listApplies({ allProjects });
      const projects = allProjects ? [{ title: "PROJECTS", value: (each: Apply) => each.projects.join(", ") }] : [];
      const table = { rows: list.applies, columns: columns.toSpliced(2, 0, ...projects) };
      return printer.list(ListAppliesResponseSchema, list, {
        ...table,
        whenEmpty: "No file has been applied in this project.",
      });
    }
    const response = await readApply(context, id);
    const { apply, changes } = response;
    if (trace) {
      const spans = await node
        .client(TelemetryService)
        .getTrace({ subject: { case: "traceId", value: traceIdOf(apply) } });
      return printer.message(GetTraceResponseSchema, spans, (layout) => traceLines(spans, shown, layout, io));
    }
    await printer.message(GetApplyResponseSchema, response, (layout) => [
      ...renderProperties([...applyProperties(apply), ["Trace", traceIdOf(apply)]], layout),
      ...changes.flatMap((change, index) => [
        ...(index === apply.firstChangeBack ? ["", "On the way back:"] : index === 0 ? [""] : []),
        ...changeLines(change, printer.style),
      ]),
    ]);
  },
});

async function readApply({ node }: CommandContext, id: string) {
  const changes: PlannedChange[] = [];
  for (;;) {
    const page = await node.client(ApplyService).getApply({ id, knownChanges: changes.length });
    const apply = page.apply as Apply;
    changes.push(...page.changes);
    if (page.changes.length === 0 || changes.length >= apply.changeCount) return { ...page, apply, changes };
  }
}

export const undo = defineCommand({
  summary: "Takes the last apply of a stack back.",
  description:
    "All that it has changed returns to its earlier settings, without jobs and without a canary. What it has created is deleted. Data stays, and so does what somebody has changed since. The undo is an apply too, so a second one brings the changes back.",
  arguments: { id: { description: "ID of the apply (default: the last one of the stack).", optional: true } },
  options: {
    ...waitOptions,
    stack: textOption("NAME", "Name of the stack (default: that of this folder, or the only one of the project)."),
    dryRun: flag("Only show what would change."),
    replaceRootDisk: flag("Accept that VMs lose their persistent root disks to get their earlier images."),
    ...consentOptions,
    deleteData: repeated("NAME", "Delete this new VM with its persistent disks. Otherwise, it is stopped.", anyText),
    ...changeOptions,
  },
  examples: { "Return to what ran before the last apply": "blixard undo --wait" },
  async run(context, { id = "" }, options) {
    const { node, io, printer } = context;
    const { dryRun, replaceRootDisk, operationId = io.randomHex(16) } = options;
    const { stack = "", project } = options;
    const meant = id === "" && stack === "" ? await findStackOfFolder(context, project) : { stack };
    const request = { ...meant, id, operationId, dryRun, replaceRootDisk, ...consentOf(options) };
    const response = await waitForAnswer(context, "the undo", (call) =>
      node.client(ApplyService).undoApply(request, call),
    );
    const { plan, apply } = response;
    const subject = apply === undefined ? "" : applySubject(apply);
    if (!dryRun) {
      await printer.note(`Undoing apply ${apply?.undoes || apply?.id} of ${printable(subject)}.`);
      return followApply(context, response, { ...options, isUndo: true });
    }
    const changes = plan?.changes ?? [];
    await printer.message(ApplyResponseSchema, response, () => [
      printable(`This would undo apply ${apply?.id} of ${subject} by ${apply?.created?.caller}:`),
      ...changes.flatMap((change) => changeLines(change, printer.style)),
      summaryLine(changes, plan?.unchanged ?? 0, "planned"),
      ...leftDataLines(changes, "undo"),
      ...(plan?.warnings.map(printable) ?? []),
    ]);
  },
});
