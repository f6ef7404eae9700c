/** `blixard node join` */
import { readInvitation } from "../../client/read-invitation.ts";
import { defineCommand } from "../../command.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import { printable } from "../../output/text.ts";
import { version } from "../../version.ts";

const { config: configOption, dataDir, bind } = configOptions;

export const nodeJoin = defineCommand({
  description:
    "Use this for a node that runs as a service: stop the node, run this command, and start the node. A node that has run before can join only if it has no VMs and its cluster has never had another node. Its images and its store are then moved to a subfolder of the data directory.",
  arguments: {
    token: {
      description: "`TOKEN@HOST:PORT`, as `blixard cluster token create` prints it. `@FILE` reads it from a file.",
    },
  },
  options: { config: configOption, dataDir, bind },
  examples: [{ command: "blixard node join TOKEN@10.0.0.1:7001", explanation: "Join a cluster" }],
  run: async ({ io }, { token }, options) => {
    const { config, entries } = await loadNodeConfig(options, io);
    const invitation = await readInvitation(token, io.workingDirectory);
    const { joinWhileStopped } = await import("#daemon/join-cluster.ts");
    const choosesBind = entries.find(({ path }) => path === "node.bind")?.origin.kind === "default";
    const { nodeId, oldDataPath } = await joinWhileStopped({ config, invitation, version, choosesBind });
    await io.stdout.write(`Node ${nodeId} has joined the cluster. Start it now.\n`);
    if (oldDataPath !== undefined) await io.stdout.write(`Its data from before is in ${printable(oldDataPath)}.\n`);
  },
});
