/** `blixard context list` */
import { type ClusterContext, LOCAL_CONTEXT, openContextFiles } from "../../client/contexts.ts";
import { describeTarget, findOverride } from "../../client/selected-context.ts";
import { defineCommand } from "../../command.ts";
import { outputOption } from "../../node-options.ts";
import { renderTable } from "../../output/table.ts";

export const contextList = defineCommand({
  description: "A star marks the context that commands call by default. `local` is the node on this machine.",
  options: { output: outputOption },
  examples: [{ command: "blixard context list", explanation: "See which cluster commands call" }],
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
    if (selected !== current) await io.stderr.write(`warning: ${describeTarget(current, io.environment)}\n`);
    if (printer.format !== "table") return printer.json({ contexts });
    const lines = renderTable(
      [
        { title: "NAME", value: (context) => `${context.current ? "*" : " "} ${context.name}` },
        { title: "CLUSTER", value: (context) => context.clusterName },
        { title: "USER", value: (context) => context.userName },
        { title: "PROJECT", value: (context) => context.project },
        { title: "SERVERS", value: (context) => context.servers.join(" ") },
      ],
      contexts,
      printer.layout,
    );
    await printer.lines(lines);
  },
});
