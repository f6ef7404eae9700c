/** Options and arguments that many commands have. */
import { choiceOption, flag, textOption } from "./command.ts";
import { outputFormats } from "./output/printer.ts";

/** These options select the node to call. */
export const connectionOptions = {
  context: textOption(
    "NAME",
    "Context of the cluster to call; `blixard context list` shows them (default: the current one).",
    { complete: "context" },
  ),
  project: textOption("NAME", "Project to use (default: BLIXARD_PROJECT, that of the context, or your only one).", {
    complete: { kind: "project" },
  }),
  endpoint: textOption(
    "ADDRESS",
    "Address of the node: unix:PATH or http://HOST:PORT (default: found through the data directory).",
  ),
  dataDir: textOption(
    "DIRECTORY",
    "Data directory of the node (default: BLIXARD_DATA_DIR, or the default directory of a node).",
    { complete: "directory" },
  ),
  tokenFile: textOption("FILE", "File with the token for an HTTP --endpoint (default: BLIXARD_TOKEN_FILE).", {
    complete: "file",
  }),
};

export const allProjectsOption = flag("Show those of all projects that you may see.", { short: "A" });

export const outputOption = choiceOption(outputFormats, "Output format (default: table).", { short: "o" });

export const nodeOptions = {
  output: outputOption,
  ...connectionOptions,
};

const operationIdOption = textOption(
  "ID",
  "Idempotency key: for one week, repeating a request with the same ID has no further effect.",
);

export const changeOptions = { operationId: operationIdOption, ...nodeOptions };

export const vmArgument = { description: "Name or ID of the VM.", complete: "vm" } as const;

export const nodeArgument = { description: "ID of the node.", complete: "node" } as const;
