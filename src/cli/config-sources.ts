/** Loads the configuration for `node run` and `config show` from file, environment and common flags. */
import { loadConfig, type LoadedConfig } from "#config/config.ts";
import { currentUserId, findConfigFile } from "#config/paths.ts";
import { choiceOption, type OptionValues, textOption } from "./command.ts";
import type { CliIo } from "./io.ts";

export const configOptions = {
  config: textOption(
    "FILE",
    "Configuration file in TOML (default: BLIXARD_CONFIG, otherwise as root /etc/blixard/blixard.toml if it exists).",
    { short: "c", complete: "file" },
  ),
  dataDir: textOption("DIRECTORY", "Data directory of the node (node.data_dir).", { complete: "directory" }),
  bind: textOption("HOST:PORT", "TCP address of the API (node.bind)."),
  logLevel: choiceOption(
    ["debug", "info", "warn", "error"],
    "Minimum severity of log records (observability.logging.level).",
  ),
  logFormat: choiceOption(["human", "json"], "Format of log lines (observability.logging.format)."),
};

export type ConfigFlags = Partial<OptionValues<typeof configOptions>>;

/** @throws BlixardError CONFIG_UNREADABLE, ConfigError */
export function loadNodeConfig(
  { config, dataDir, bind, logLevel, logFormat }: ConfigFlags,
  io: CliIo,
): Promise<LoadedConfig> {
  const flags = {
    ...flagFor("node.data_dir", "--data-dir", dataDir),
    ...flagFor("node.bind", "--bind", bind),
    ...flagFor("observability.logging.level", "--log-level", logLevel),
    ...flagFor("observability.logging.format", "--log-format", logFormat),
  };
  const file = config ?? findConfigFile(io.environment);
  const host = { isRoot: currentUserId() === 0, workingDirectory: io.workingDirectory };
  return loadConfig(file, { environment: io.environment, flags, host, signal: io.interrupted });
}

function flagFor(path: string, name: string, text: string | undefined) {
  return text === undefined ? {} : { [path]: { flag: name, text } };
}
