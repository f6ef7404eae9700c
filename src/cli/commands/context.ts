/** `blixard context list`, `use` and `remove` */
import { parseProjectName } from "#model/project.ts";
import {
  type ClusterContext,
  describeTarget,
  findOverride,
  LOCAL_CONTEXT,
  openContextFiles,
} from "../client/contexts.ts";
import { defineCommand, option } from "../command.ts";
import { outputOption } from "../node-options.ts";
import { renderTable } from "../output/table.ts";
import { usageError } from "../usage-error.ts";

export const contextList = defineCommand({
  summary: "Lists contexts.",
  description: "A star marks the context that commands call by default. `local` is the node on this machine.",
  options: { output: outputOption },
  examples: { "See which cluster commands call": "blixard context list" },
  readOnly: true,
  run: async ({ io, printer }) => {
    const files = openContextFiles(io.environment);
    const current = await files.current();
    const override = findOverride(io.environment);
    const selected = override === undefined ? current : override.context;
    const local = { name: LOCAL_CONTEXT, clusterId: "", clusterName: "", userName: "", servers: [] };
    const all: readonly ClusterContext[] = [local, ...(await files.list())];
    const contexts = all.map(({ refusedKeys: _keys, ...context }) => ({
      ...context,
      servers: [...context.servers],
      project: files.projectOf(context.name) ?? "",
      current: context.name === selected,
    }));
    if (selected !== current) await printer.warn(describeTarget(current, io.environment));
    if (printer.format !== "table") return printer.json({ contexts });
    const lines = renderTable(contexts, printer.layout, [
      { title: "NAME", value: (context) => `${context.current ? "*" : " "} ${context.name}` },
      { title: "CLUSTER", value: (context) => context.clusterName },
      { title: "USER", value: (context) => context.userName },
      { title: "PROJECT", value: (context) => context.project },
      { title: "SERVERS", value: (context) => context.servers.join(" ") },
    ]);
    await printer.lines(lines);
  },
});

export const contextUse = defineCommand({
  summary: "Selects the cluster that commands call.",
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
  examples: {
    "Switch to the cluster `staging`": "blixard context use staging",
    "Switch back to the node on this machine": "blixard context use local",
    "Work in the project `shop`": "blixard context use --project shop",
  },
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

export const contextRemove = defineCommand({
  summary: "Removes a cluster from this machine.",
  description:
    "Deletes the cluster's certificate and key from this machine. The user still exists in the cluster; `blixard access revoke` removes it.",
  arguments: { name: { description: "Name of the context.", complete: "context" } },
  options: {},
  examples: { "Remove a cluster from this machine": "blixard context remove staging" },
  run: async ({ io, printer }, { name }) => {
    const contexts = openContextFiles(io.environment);
    const wasCurrent = (await contexts.current()) === name;
    await contexts.remove(name);
    const target = wasCurrent ? [describeTarget(LOCAL_CONTEXT, io.environment)] : [];
    await printer.lines([`context ${name} is removed`, ...target]);
  },
});
