/** `blixard vm get` */
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { GetVmResponseSchema, type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { groupRefusals } from "#model/vm/refusal-groups.ts";
import { vmSpaceWarnings } from "#view/file-system-texts.ts";
import type { Property } from "#view/property.ts";
import { timestampText } from "#view/time.ts";
import { usageProperties } from "#view/usage-texts.ts";
import { specProperties, vmProperties } from "#view/vm-texts.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions, vmArgument } from "../../node-options.ts";
import { renderProperties, renderTable, tableBelow, type TableLayout } from "../../output/table.ts";

export const vmGet = defineCommand({
  summary: "Shows one VM and the reason for its state.",
  description:
    "For a running VM, shows what it uses; `blixard vm top -o json` has these figures for programs. For a pending VM, shows why each node was rejected. After an exit, shows the cause and the last output of the hypervisor.",
  arguments: { vm: vmArgument },
  options: nodeOptions,
  examples: {
    "Show all details of a VM": "blixard vm get web",
    "Show the API's response as YAML": "blixard vm get web -o yaml",
  },
  readOnly: true,
  run: async ({ node, io, printer }, { vm: name }) => {
    const response = await node.client(VmService).getVm({ vm: name });
    const vm = requireVm(response);
    const hasUsage = printer.format === "table" && vm.status?.startTime !== undefined;
    const figures = hasUsage ? node.client(UsageService).getVmUsage({ vm: vm.id }) : undefined;
    // The details matter most when something is wrong, so they do not depend on the figures.
    const usage = await figures?.then(
      (found) => [
        ...usageProperties(found),
        ...vmSpaceWarnings(vm, found.fileSystems).map((warning): Property => ["Warning", warning]),
      ],
      () => [],
    );
    await printer.message(GetVmResponseSchema, response, (layout) => vmDetails(vm, io.now(), layout, usage));
  },
});

export function vmDetails(
  vm: Vm,
  nowMs: number,
  layout: TableLayout,
  usage: readonly Property[] = [],
): readonly string[] {
  const properties = vmProperties(vm, nowMs, [...specProperties(vm), ...usage]);
  return [...renderProperties(properties, layout), ...refusalLines(vm, layout), ...operationLines(vm, layout)];
}

function refusalLines(vm: Vm, layout: TableLayout): readonly string[] {
  const refusals = groupRefusals(vm.status?.refusals ?? []);
  if (refusals.length === 0) return [];
  // The messages are what people look for here.
  const table = renderTable(refusals, { ...layout, width: undefined }, [
    { title: "NODE", value: (refusal) => refusal.nodeIds.join(",") || "-" },
    { title: "REASON", value: (refusal) => refusal.reason },
    { title: "MESSAGE", value: (refusal) => refusal.text },
  ]);
  return ["", "No node is suitable:", ...table];
}

function operationLines(vm: Vm, layout: TableLayout): readonly string[] {
  return tableBelow(vm.operations, layout, [
    { title: "OPERATION", value: (operation) => operation.kind },
    { title: "TIME", value: (operation) => timestampText(operation.time) },
    { title: "ID", value: (operation) => operation.operationId },
    { title: "TRACE", value: (operation) => operation.trace?.traceId ?? "" },
  ]);
}
