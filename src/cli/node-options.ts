/** Options and arguments that many commands have. */
import { anyText, choiceOption, flag, option } from "./command.ts";
import { outputFormats } from "./output/printer.ts";

/** Which node to call. */
export const connectionOptions = {
  context: option(
    "NAME",
    "Context of the cluster to call; `blixard context list` shows them (default: the current one).",
    anyText,
    { complete: "context" },
  ),
  project: option(
    "NAME",
    "Project to use (default: BLIXARD_PROJECT, that of the context, or your only one).",
    anyText,
    { complete: { kind: "project" } },
  ),
  endpoint: option(
    "ADDRESS",
    "Address of the node: unix:PATH or http://HOST:PORT (default: found through the data directory).",
    anyText,
  ),
  dataDir: option(
    "DIRECTORY",
    "Data directory of the node (default: BLIXARD_DATA_DIR, or the default directory of a node).",
    anyText,
    { complete: "directory" },
  ),
  tokenFile: option("FILE", "File with the token for an HTTP --endpoint (default: BLIXARD_TOKEN_FILE).", anyText, {
    complete: "file",
  }),
};

export const allProjectsOption = flag("Show those of all projects that you may see.", { short: "A" });

export const outputOption = choiceOption(outputFormats, "Output format (default: table).", { short: "o" });

export const nodeOptions = {
  output: outputOption,
  ...connectionOptions,
};

export const operationIdOption = option(
  "ID",
  "Idempotency key: for one week, repeating a request with the same ID has no further effect.",
  anyText,
);

export const changeOptions = { operationId: operationIdOption, ...nodeOptions };

export const vmArgument = { description: "Name or ID of the VM.", complete: "vm" } as const;

export const nodeArgument = { description: "ID of the node.", complete: "node" } as const;
