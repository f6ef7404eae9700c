/** `blixard node doctor` */
import { defineCommand } from "../../command.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import { exitCodes } from "../../failure.ts";
import { outputOption } from "../../node-options.ts";
import { DoctorView, showDiagnosis } from "../../output/doctor-view.ts";

export const nodeDoctor = defineCommand({
  description:
    "Checks this machine for a node with this configuration and this user: programs and their versions, KVM with a test guest, kernel modules, control groups, AppArmor, the clock, ports, the disk, and what private networks need. It needs no node, and does not disturb one that runs.\n\nExit codes: 0 a node can run guests (there may be warnings), 1 it cannot, and the fix is shown. With -o json, the command prints one object per line.",
  options: { config: configOptions.config, dataDir: configOptions.dataDir, output: outputOption },
  examples: [
    { command: "blixard node doctor", explanation: "Check this machine before the first VM" },
    {
      command: `blixard node doctor -o json | jq -r 'select(.check.finding).check | "\\(.finding): \\(.fix)"'`,
      explanation: "Print problems and fixes in a script",
    },
  ],
  readOnly: true,
  run: async ({ io, printer, signal }, _arguments, options) => {
    const { config, warnings } = await loadNodeConfig(options, io);
    await printer.warn(...warnings);
    const { checkHost } = await import("#daemon/doctor/check-host.ts");
    const view = new DoctorView(printer.layout, { stepWidth: "qemu-storage-daemon".length, hasSignals: false });
    const failures = await showDiagnosis(await checkHost(config, io.environment, signal), view, printer);
    return failures.length === 0 ? exitCodes.done : exitCodes.yourFault;
  },
});
