/** `blixard context use` */
import { parseProjectName } from "#model/project.ts";
import { LOCAL_CONTEXT, openContextFiles } from "../../client/contexts.ts";
import { describeTarget, findOverride } from "../../client/selected-context.ts";
import { defineCommand, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";

export const contextUse = defineCommand({
  description: "To call another cluster with one command only, use `--context NAME` or BLIXARD_CONTEXT.",
  arguments: {
    name: {
      description: "Name of the context, or `local` for the node on this machine (default: the current one).",
      optional: true,
      complete: "context",
    },
  },
  options: {
    project: option("NAME", "Project that commands use in this context from now on.", parseProjectName, {
      complete: { kind: "project" },
    }),
  },
  examples: [
    { command: "blixard context use staging", explanation: "Switch to the cluster `staging`" },
    { command: "blixard context use local", explanation: "Switch back to the node on this machine" },
    { command: "blixard context use --project shop", explanation: "Work in the project `shop`" },
  ],
  run: async ({ io, printer }, { name: named }, { project }) => {
    if ((named ?? project) === undefined) usageError("name a context, or a project with --project");
    const files = openContextFiles(io.environment);
    const name = named ?? findOverride(io.environment)?.context ?? (await files.current());
    if (named !== undefined) await files.use(name);
    else if (name !== LOCAL_CONTEXT) await files.read(name);
    if (project !== undefined) await files.useProject(name, project);
    const remembered = files.projectOf(name);
    const variable = io.environment["BLIXARD_PROJECT"];
    await printer.lines([
      ...(named === undefined ? [] : [describeTarget(name, io.environment)]),
      ...(remembered === undefined ? [] : [`in context ${name}, commands use project ${remembered}`]),
      ...(variable === undefined ? [] : [`BLIXARD_PROJECT is set, so commands in this shell use project ${variable}`]),
    ]);
  },
});
