/** `blixard config show` */
import { formatPlace } from "#config/problem.ts";
import type { JsonValue } from "@bufbuild/protobuf";
import { parseTomlValue } from "#config/toml-document.ts";
import { describeDestination, formatOrigin, renderConfig } from "#config/show.ts";
import { choiceOption, defineCommand } from "../../command.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import { outputFormats } from "../../output/printer.ts";

export const configShow = defineCommand({
  description:
    "Shows the configuration that `blixard node run` would use with the same flags and environment. The output is valid TOML, with the source of each value in a comment. Secrets are redacted.",
  options: {
    ...configOptions,
    output: choiceOption(outputFormats, "Output format (default: table, which prints TOML).", { short: "o" }),
  },
  examples: [
    {
      command: "blixard config show --config blixard.toml",
      explanation: "See the configuration that a node would use",
    },
    {
      command: "OTEL_SERVICE_NAME=edge blixard config show | grep service_name",
      explanation: "See the source of one value",
    },
  ],
  run: async ({ io, printer }, _arguments, options) => {
    const { entries, fileDestinations, warnings } = await loadNodeConfig(options, io);
    await printer.warn(...warnings);
    if (printer.format === "table") {
      await io.stdout.write(renderConfig(entries, fileDestinations));
      return;
    }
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
