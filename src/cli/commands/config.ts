/** `blixard config check` and `show` */
import type { JsonValue } from "@bufbuild/protobuf";
import { formatPlace } from "#config/problem.ts";
import { describeDestination, formatOrigin, renderConfig } from "#config/show.ts";
import { parseTomlValue } from "#config/toml-document.ts";
import { choiceOption, defineCommand } from "../command.ts";
import { configOptions, loadNodeConfig } from "../config-sources.ts";
import { outputOption } from "../node-options.ts";
import { outputFormats } from "../output/printer.ts";
import { printable } from "../output/text.ts";

export const configCheck = defineCommand({
  summary: "Checks a configuration file.",
  description:
    "Lists every problem with its line, its column and a suggestion. The exit code is 2 when there are problems. Environment variables apply as they do for `blixard node run`.",
  arguments: { file: { description: "Configuration file (TOML).", complete: "file" } },
  options: { output: outputOption },
  examples: { "Find mistakes before a node starts": "blixard config check blixard.toml" },
  run: async ({ io, printer }, { file }) => {
    const { warnings } = await loadNodeConfig({ config: file }, io);
    if (printer.format !== "table") return printer.json({ file, valid: true, warnings: [...warnings] });
    await printer.warn(...warnings);
    await printer.lines([printable(`${file} is valid`)]);
  },
});

export const configShow = defineCommand({
  summary: "Shows the effective configuration and the source of each value.",
  description:
    "Shows the configuration that `blixard node run` would use with the same flags and environment. The output is valid TOML, with the source of each value in a comment. Secrets are redacted.",
  options: {
    ...configOptions,
    output: choiceOption(outputFormats, "Output format (default: table, which prints TOML).", { short: "o" }),
  },
  examples: {
    "See the configuration that a node would use": "blixard config show --config blixard.toml",
    "See the source of one value": "OTEL_SERVICE_NAME=edge blixard config show | grep service_name",
  },
  run: async ({ io, printer }, _arguments, options) => {
    const { entries, fileDestinations, warnings } = await loadNodeConfig(options, io);
    await printer.warn(...warnings);
    if (printer.format === "table") return io.stdout.write(renderConfig(entries, fileDestinations));
    const values: Record<string, JsonValue> = {};
    for (const { path, shown, origin } of entries) {
      if (shown !== undefined)
        values[path] = { value: parseTomlValue(shown) as JsonValue, origin: formatOrigin(origin) };
    }
    for (const [index, placed] of fileDestinations.entries()) {
      const value = `${placed.signal} to ${describeDestination(placed)}`;
      values[`destinations.${index}`] = { value, origin: formatPlace(placed.place) };
    }
    await printer.json(values);
  },
});
