/** `blixard node update-kernel` */
import { GUEST_RUNTIME_DIR, packagePath } from "#config/paths.ts";
import { defineCommand } from "../../command.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";

export const nodeUpdateKernel = defineCommand({
  summary: "Fetches the newest kernel for the containers of this machine.",
  description:
    "It downloads the kernel of the machine's distribution with apt, and unpacks it into the node's data directory. It installs no package, and leaves the machine's own kernel alone. Containers get the new kernel at their next boot, and `blixard vm renew-kernel` boots them. Run it on every node, as the user of the node.",
  options: { config: configOptions.config, dataDir: configOptions.dataDir },
  examples: { "Get the security fixes of Debian's kernel": "blixard node update-kernel" },
  run: async ({ io, printer, signal }, _arguments, options) => {
    const { config, warnings } = await loadNodeConfig(options, io);
    await printer.warn(...warnings);
    const { updateKernel } = await import("#daemon/update-kernel.ts");
    const folders = { dataDir: config.node.dataDir, builtDir: packagePath(GUEST_RUNTIME_DIR) };
    const { before, fetched, isNewer } = await updateKernel({ ...folders, environment: io.environment, signal });
    if (!isNewer) return printer.lines([`Containers keep kernel ${before}. The distribution has ${fetched}.`]);
    return printer.lines([
      `Containers that boot from now on get kernel ${fetched}.`,
      "When all nodes have it, renew the running ones: `blixard vm renew-kernel --all-projects`.",
    ]);
  },
});
