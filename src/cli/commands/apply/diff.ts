/** `blixard diff` */
import { ApplyService, DiffResponseSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { defineCommand } from "../../command.ts";
import { changeLines, pendingLines, summaryLine } from "./plan-view.ts";
import { fileOptions, messagesOf, readRequest, throwProblems } from "./send-files.ts";

const DIFFERENT = 1;

export const diff = defineCommand({
  summary: "Shows what an apply would change.",
  description:
    "The node compares the objects after their defaults. Each changed field says when it has an effect. Secrets are never shown. The exit code is 0 without a difference, 1 with one, and 2 or more after an error.",
  options: fileOptions,
  examples: [
    { command: "blixard diff -f shop.toml", explanation: "Show what `blixard apply` would change" },
    { command: "blixard diff -f shop/ --prune", explanation: "For a folder, also show what --prune would delete" },
  ],
  readOnly: true,
  answersWithExitCode: true,
  run: async (context, _arguments, options) => {
    const { node, printer, signal } = context;
    const request = await readRequest(context, options);
    // A diff loses no data. It shows what an apply would lose.
    const header = { ...request.header, replaceRootDisk: true, deleteDisks: true, swapVolumes: true };
    const response = await (await node.client(ApplyService)).diff(messagesOf(request, header), { signal });
    const { plan } = response;
    if (plan === undefined) throw new BlixardError("INTERNAL", "the node's response has no plan");
    throwProblems(request, plan, "Fix the problems above.");
    await printer.message(DiffResponseSchema, response, () => [
      ...plan.changes.flatMap((change) => changeLines(change, printer.style)),
      summaryLine(plan.changes, plan.unchanged, "planned"),
      ...pendingLines(plan),
    ]);
    return plan.changes.length === 0 ? undefined : DIFFERENT;
  },
});
