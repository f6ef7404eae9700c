/** `blixard cluster recover` */
import { countText } from "#view/counts.ts";
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import { printable } from "../../output/text.ts";

export const clusterRecover = defineCommand({
  description:
    "Use this when most servers are lost for good. The cluster starts again with this node as its only server. Stop the node first, and choose the server with the most recent data: changes that only the lost servers had are gone. Keep the other servers stopped meanwhile; they start empty when they return. The old data is kept next to the new data.",
  options: {
    snapshot: option("FILE", "Restore this snapshot instead of using the node's own data.", anyText, {
      complete: "file",
    }),
    yes: flag("Perform the recovery. Without this option, the command only shows the plan."),
    ...configOptions,
  },
  examples: [
    { command: "blixard cluster recover", explanation: "Show the plan" },
    { command: "blixard cluster recover --yes", explanation: "Recover from this server's data" },
    {
      command: "blixard cluster recover --snapshot blixard.snapshot --yes",
      explanation: "Restore a snapshot, on this machine or a new one",
    },
  ],
  run: async ({ io, signal }, _arguments, options) => {
    const { config } = await loadNodeConfig(options, io);
    const { inspectSnapshot, recoverCluster } = await import("#daemon/recover-cluster.ts");
    const { snapshot: snapshotFile, yes } = options;
    const { dataDir } = config.node;
    const say = (line: string): Promise<void> => io.stdout.write(`${printable(line)}\n`);
    if (!yes) {
      const snapshot = snapshotFile === undefined ? undefined : await inspectSnapshot(snapshotFile);
      const source =
        snapshot === undefined
          ? "what this server knows"
          : `the snapshot of ${snapshot.clusterName} of ${new Date(snapshot.createTimeMs).toISOString()} (${snapshot.entryCount} records)`;
      await say(`The cluster would restart with only the node in ${dataDir}, from ${source}.`);
      await say("Later changes would be lost. Other servers would start empty. The data from before would be kept.");
      usageError("nothing was changed", "To perform the recovery, repeat the command with --yes.");
    }
    const onMessage = (message: string): void => {
      io.stderr.write(`${printable(message)}\n`).catch(() => undefined);
    };
    const { name, vmCount, oldDataPath } = await recoverCluster({ config, snapshotFile, signal, onMessage });
    await say(
      `Cluster ${name} is recovered in ${dataDir}, with ${countText(vmCount, "VM")}. Start this node now, then the others.`,
    );
    if (oldDataPath !== undefined) await say(`The data from before is in ${oldDataPath}.`);
  },
});
