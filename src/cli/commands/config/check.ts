/** `blixard config check` */
import { defineCommand } from "../../command.ts";
import { loadNodeConfig } from "../../config-sources.ts";
import { outputOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";

export const configCheck = defineCommand({
  description:
    "Lists every problem with its line, its column and a suggestion. The exit code is 2 when there are problems. Environment variables apply as they do for `blixard node run`.",
  arguments: { file: { description: "Configuration file (TOML).", complete: "file" } },
  options: { output: outputOption },
  examples: [{ command: "blixard config check blixard.toml", explanation: "Find mistakes before a node starts" }],
  run: async ({ io, printer }, { file }) => {
    const { warnings } = await loadNodeConfig({ config: file }, io);
    if (printer.format !== "table") {
      await printer.json({ file, valid: true, warnings: [...warnings] });
      return;
    }
    await printer.warn(...warnings);
    await printer.lines([printable(`${file} is valid`)]);
  },
});
