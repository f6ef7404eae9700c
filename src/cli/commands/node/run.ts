/** `blixard node run` */
import { readInvitation } from "../../client/read-invitation.ts";
import { anyText, defineCommand, option } from "../../command.ts";
import { version } from "../../version.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";

export const nodeRun = defineCommand({
  description:
    "The node runs until SIGTERM or Ctrl-C. Its guests keep running, and the next start finds them again. In a cluster, start the node again within a minute: later, VMs that may start on another node do so. The node prints one line when it is ready. Settings take precedence in this order: flags, OTEL_* variables, BLIXARD_* variables, the configuration file.",
  options: {
    ...configOptions,
    join: option(
      "TOKEN@HOST:PORT",
      "Join an existing cluster with this token; `blixard cluster token create` prints it. `@FILE` reads it from a file. Needed only for the first start.",
      anyText,
    ),
  },
  examples: [
    { command: "blixard node run", explanation: "Run a node with default settings" },
    { command: "blixard node run --join TOKEN@10.0.0.1:7001", explanation: "Join a cluster" },
    {
      command: "blixard node run --config /etc/blixard/blixard.toml --log-format json",
      explanation: "Run as a service",
    },
  ],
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
