/** `blixard vm get` */
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { GetVmResponseSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { usageProperties } from "#view/usage-texts.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { vmArgument } from "./vm-operation.ts";
import { vmDetails } from "./vm-view.ts";

export const vmGet = defineCommand({
  description:
    "For a running VM, shows what it uses; `blixard vm top -o json` has these figures for programs. For a pending VM, shows why each node was rejected. After an exit, shows the cause and the last output of the hypervisor.",
  arguments: { vm: vmArgument },
  options: nodeOptions,
  examples: [
    { command: "blixard vm get web", explanation: "Show all details of a VM" },
    { command: "blixard vm get web -o yaml", explanation: "Show the API's response as YAML" },
  ],
  readOnly: true,
  run: async ({ node, io, printer, signal }, { vm: name }) => {
    const vms = await node.client(VmService);
    const response = await vms.getVm({ vm: name }, { signal });
    const vm = requireVm(response);
    const hasUsage = printer.format === "table" && vm.status?.startTime !== undefined;
    // The details matter most when something is wrong, so they do not depend on the figures.
    const usage = hasUsage
      ? await (await node.client(UsageService)).getVmUsage({ vm: vm.id }, { signal }).then(usageProperties, () => [])
      : [];
    await printer.message(GetVmResponseSchema, response, (layout) => vmDetails(vm, io.now(), layout, usage));
  },
});
