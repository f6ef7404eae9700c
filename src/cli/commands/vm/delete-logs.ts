/** `blixard vm delete-logs` */
import { BlixardError } from "#base/errors.ts";
import { DeleteLogsResponseSchema, LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { countText } from "#view/counts.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";

export const vmDeleteLogs = defineCommand({
  summary: "Deletes the logs of deleted VMs.",
  description:
    "Nodes keep these logs for 14 days, and those of jobs for 400. Use this if a program has printed something that must not stay. The logs of VMs that exist stay, and so does what was sent to an OTLP destination.",
  arguments: {
    name: {
      description:
        "Name of a VM, a group, a job or a service, as for `blixard logs`. It means all that have had this name.",
      complete: "logs",
    },
  },
  options: nodeOptions,
  examples: {
    "Delete the log of a VM that was deleted": "blixard vm delete-logs vm/db",
    "Delete the logs of a group's earlier members": "blixard vm delete-logs group/web",
  },
  run: async ({ node, printer }, { name }) => {
    const response = await node.client(LogService).deleteLogs({ name });
    const { vmCount, silentNodeIds } = response;
    await printer.outcome(DeleteLogsResponseSchema, response, `deleted the logs of ${countText(vmCount, "VM")}`);
    if (silentNodeIds.length === 0) return;
    throw new BlixardError("NODE_UNREACHABLE", `these nodes may still have logs: ${silentNodeIds.join(", ")}`, {
      hint: "They did not answer. Repeat the command when they are back.",
    });
  },
});
