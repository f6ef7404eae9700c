/** `blixard vm migrate` */
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { changeVms, operationOptions, vmsArgument } from "./vm-operation.ts";

export const vmMigrate = defineCommand({
  description:
    "The guest keeps its memory and its disks, and is halted only for a moment. A guest that changes its memory faster than the network carries it is slowed down. If it cannot move, it runs on where it is. Open connections to published ports end. Snapshots move along. If the new node has the copy of its disks, only the memory is sent, and the old node keeps the copy from then on. If a third node has the copy, one on the new node replaces it first, so the VM stays protected.",
  arguments: { vm: vmsArgument },
  options: {
    to: option(
      "NODE",
      "ID of the new node (default: the node of its disk copy, or the one on which the VM fits best).",
      anyText,
      { complete: "node" },
    ),
    cancel: flag("End a move that is under way. The guest runs on where it was."),
    ...operationOptions,
  },
  examples: [
    { command: "blixard vm migrate web --wait", explanation: "Move web to another node while it runs" },
    { command: "blixard vm migrate web --to node-2 --wait", explanation: "Choose the node" },
    { command: "blixard vm migrate web --cancel", explanation: "End its move" },
  ],
  async run(context, { vm: references }, { to: node = "", cancel, ...options }) {
    if (cancel && node !== "") usageError("--cancel and --to cannot be used together", "A VM has only one move.");
    if (cancel) {
      return changeVms(context, references, {
        method: "cancelVmMigration",
        goal: "running",
        verb: "kept on its node",
        options,
      });
    }
    return changeVms(context, references, { method: "migrateVm", fields: { node }, goal: "migrated", options });
  },
});
