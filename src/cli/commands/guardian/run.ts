/** `blixard guardian run` */
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import { defineCommand } from "../../command.ts";

export const guardianRun = defineCommand({
  description:
    'The guardian is the parent process of all guests of a node. It runs until SIGTERM, which ends all guests. Run it as a service, with `runtime.guardian = "service"` in the configuration, to restart the node without its guests. It reads the node\'s configuration file, but uses only the directories.',
  options: { config: configOptions.config, dataDir: configOptions.dataDir },
  examples: [
    {
      command: "blixard guardian run --config /etc/blixard/blixard.toml",
      explanation: "Run as a service, next to the service for `blixard node run`",
    },
  ],
  run: async ({ io }, _arguments, options) => {
    const { config } = await loadNodeConfig(options, io);
    const { becomeGuardian } = await import("#daemon/guardian-program.ts");
    await becomeGuardian(config);
  },
});
