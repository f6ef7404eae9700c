/** `blixard vm watch` */
import { create, equals } from "@bufbuild/protobuf";
import {
  VmFilterSchema,
  VmService,
  WatchVmsRequestSchema,
  WatchVmsResponseSchema,
  type Vm,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { requireDeleted } from "../../vm/wait-for-vm.ts";
import { createFilter, filterOptions } from "./vm-filter.ts";
import { printable } from "../../output/text.ts";
import { vmSentence } from "#view/vm-texts.ts";

export const vmWatch = defineCommand({
  description:
    "The command runs until Ctrl-C, or until the only VM is deleted. With -o json, it prints one WatchVmsResponse per line.",
  arguments: { vm: { description: "Name or ID of the only VM to show.", optional: true, complete: "vm" } },
  options: { ...filterOptions, ...nodeOptions },
  examples: [
    { command: "blixard vm watch", explanation: "List all VMs, then print every change" },
    { command: "blixard vm watch web -o json", explanation: "Watch one VM, with one JSON object per line" },
  ],
  readOnly: true,
  run: async (context, { vm }, options) => {
    const { node, io, printer, signal } = context;
    const vms = await node.client(VmService);
    const names = new Map<string, string>();
    const filter = createFilter(options);
    // The node also reports VMs as deleted that have another state, label or node now.
    const isFiltered = !equals(VmFilterSchema, filter, create(VmFilterSchema));
    const request = create(WatchVmsRequestSchema, { filter, ...(vm !== undefined && { vm }) });
    for await (const message of vms.watchVms(request, { signal, timeoutMs: 0 })) {
      const { event } = message;
      if (event.case === "changed") names.set(event.value.id, event.value.name);
      const time = new Date(io.now()).toISOString().slice(11);
      await printer.streamed(WatchVmsResponseSchema, message, () => {
        if (event.case === "changed") return [`${time}  ${changeText(event.value)}`];
        if (event.case === "deleted")
          return [`${time}  ${names.get(event.value) ?? event.value} ${isFiltered ? "no longer matches" : "is gone"}`];
        return names.size === 0 ? [`${time}  ${isFiltered ? "no VM matches yet" : "there are no VMs yet"}`] : [];
      });
      if (event.case === "deleted") names.delete(event.value);
    }
    await requireDeleted(context, vm, "watch");
  },
});

function changeText(vm: Vm): string {
  return printable(vmSentence(vm));
}
