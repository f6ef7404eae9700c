/** `blixard vm migrate` */
import { create } from "@bufbuild/protobuf";
import { MigrateVmRequestSchema, MigrateVmResponseSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { anyText, defineCommand, option } from "../../command.ts";
import { changeVms, operationOptions, vmsArgument } from "./vm-operation.ts";

export const vmMigrate = defineCommand({
  description:
    "The guest keeps its memory and its disks, and is halted only for a moment. If it cannot move, it runs on where it is. Open connections to published ports end. A copy of its disks ends when the move begins, and a new one is made afterwards.",
  arguments: { vm: vmsArgument },
  options: {
    to: option("NODE", "ID of the new node (default: the node on which the VM fits best).", anyText, {
      complete: "node",
    }),
    ...operationOptions,
  },
  examples: [
    { command: "blixard vm migrate web --wait", explanation: "Move web to another node while it runs" },
    { command: "blixard vm migrate web --to node-2 --wait", explanation: "Choose the node" },
  ],
  run: async (context, { vm: references }, { to: node = "", ...options }) =>
    changeVms(context, references, {
      goal: "migrated",
      verb: "migrated",
      schema: MigrateVmResponseSchema,
      options,
      call: (vms, request, signal) => vms.migrateVm(create(MigrateVmRequestSchema, { ...request, node }), { signal }),
    }),
});
