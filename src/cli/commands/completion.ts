/** `blixard completion` */
import { defineCommand } from "../command.ts";
import { completionScripts, shells } from "../completion/scripts.ts";

export const completion = defineCommand({
  summary: "Prints a completion script for a shell.",
  description: "The script completes commands, options, and the names of VMs, images and nodes.",
  arguments: { shell: { description: "Shell to complete for.", values: shells } },
  options: {},
  examples: {
    "Enable completion in this shell; add the line to ~/.bashrc for every shell": 'eval "$(blixard completion bash)"',
    "Enable completion in this fish shell": "blixard completion fish | source",
  },
  run: async ({ io }, { shell }) => {
    const known = shells.find((candidate) => candidate === shell);
    if (known !== undefined) await io.stdout.write(completionScripts[known]);
  },
});
