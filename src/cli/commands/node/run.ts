/** `blixard node run` and `join`, and `blixard guardian run` */
import { readInvitation } from "../../client/read-invitation.ts";
import { defineCommand, textOption } from "../../command.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import { printable } from "../../output/text.ts";
import { version } from "../../version.ts";

export const nodeRun = defineCommand({
  summary: "Runs a node in the foreground.",
  description:
    "The node runs until SIGTERM or Ctrl-C. Its guests keep running, and the next start finds them again. In a cluster, start the node again within five minutes: later, its members are replaced. The node prints one line when it is ready. Settings take precedence in this order: flags, OTEL_* variables, BLIXARD_* variables, the configuration file.",
  options: {
    ...configOptions,
    join: textOption(
      "TOKEN@HOST:PORT",
      "Join an existing cluster with this token; `blixard cluster token create` prints it. `@FILE` reads it from a file. Needed only for the first start.",
    ),
  },
  examples: {
    "Run a node with default settings": "blixard node run",
    "Join a cluster": "blixard node run --join TOKEN@10.0.0.1:7001",
    "Run as a service": "blixard node run --config /etc/blixard/blixard.toml --log-format json",
  },
  runsUntilSignal: true,
  run: async ({ io }, _arguments, options) => {
    // The daemon is loaded first, because loading takes long, and a signal must end it at once.
    const { runNode } = await import("#daemon/run-node.ts");
    io.interruptOnHangup();
    const { config, warnings, entries } = await loadNodeConfig(options, io);
    const invitation = options.join === undefined ? undefined : await readInvitation(options.join, io.workingDirectory);
    const choosesBind = entries.find(({ path }) => path === "node.bind")?.origin.kind === "default";
    const { interrupted: signal, endAtOnce } = io;
    return runNode(config, { version, warnings, invitation, choosesBind, signal, endAtOnce });
  },
});

const { config: configOption, dataDir, bind } = configOptions;

export const nodeJoin = defineCommand({
  summary: "Makes the stopped node of this machine a node of another cluster.",
  description:
    "Use this for a node that runs as a service: stop the node, run this command, and start the node. A node that has run before can join only if it has no VMs and its cluster has never had another node. Its images and its store are then moved to a subfolder of the data directory.",
  arguments: {
    token: {
      description: "`TOKEN@HOST:PORT`, as `blixard cluster token create` prints it. `@FILE` reads it from a file.",
    },
  },
  options: { config: configOption, dataDir, bind },
  examples: { "Join a cluster": "blixard node join TOKEN@10.0.0.1:7001" },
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

export const guardianRun = defineCommand({
  summary: "Runs a node's guardian in the foreground, as a service.",
  description:
    'The guardian is the parent process of all guests of a node. It runs until SIGTERM, which ends all guests. Run it as a service, with `runtime.guardian = "service"` in the configuration, to restart the node without its guests. It reads the node\'s configuration file, but uses only the directories.',
  options: { config: configOptions.config, dataDir: configOptions.dataDir },
  examples: {
    "Run as a service, next to the service for `blixard node run`":
      "blixard guardian run --config /etc/blixard/blixard.toml",
  },
  run: async ({ io }, _arguments, options) => {
    const { config } = await loadNodeConfig(options, io);
    const { becomeGuardian } = await import("#daemon/guardian-program.ts");
    await becomeGuardian(config);
  },
});
