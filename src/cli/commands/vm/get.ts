/** `blixard vm get` */
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { DesiredVmState, GetVmResponseSchema, type Vm, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { groupRefusals } from "#model/vm/refusal-groups.ts";
import { backupsText } from "#view/backup-texts.ts";
import { enumText } from "#view/enum-text.ts";
import { ageText, changeText, timestampText } from "#view/time.ts";
import { usageProperties } from "#view/usage-texts.ts";
import {
  checksText,
  diskCopyText,
  hypervisorText,
  joined,
  lastExitText,
  migrationText,
  moveText,
  olderDisksText,
  portsOf,
  portsOfNodeOnly,
  portsText,
  specProperties,
  stateName,
  stateReason,
} from "#view/vm-texts.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions, vmArgument } from "../../node-options.ts";
import { type Property, renderProperties, renderTable, tableBelow, type TableLayout } from "../../output/table.ts";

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
    const usage = await figures?.then(usageProperties, () => []);
    await printer.message(GetVmResponseSchema, response, (layout) => vmDetails(vm, io.now(), layout, usage));
  },
});

export function vmDetails(
  vm: Vm,
  nowMs: number,
  layout: TableLayout,
  usage: readonly Property[] = [],
): readonly string[] {
  const { status } = vm;
  const age = ageText(status?.stateTime, nowMs);
  const isBehind = status !== undefined && status.observedGeneration < vm.generation;
  const properties: readonly Property[] = [
    ["Name", vm.name],
    ["Project", vm.project === DEFAULT_PROJECT ? "" : vm.project],
    ["Id", vm.id],
    ["State", joined(stateName(status?.state), age && `for ${age}`)],
    ["Why", joined(status?.message ?? "", status?.reason ? `(${status.reason})` : "")],
    ["Error", status?.errorCode ?? ""],
    ...(status?.warnings ?? []).map((warning) => ["Warning", warning] as const),
    ["Wanted", enumText(DesiredVmState, vm.desiredState)],
    ["Ready by", status?.state === VmState.RUNNING ? stateReason(vm) : ""],
    ["Node", status?.nodeId ?? ""],
    ["Runs under", hypervisorText(vm)],
    ...specProperties(vm),
    ...usage,
    ["Address", vm.address],
    ["Checks", checksText(vm)],
    ["Ports", portsText(portsOf(vm))],
    ["Only on its node", portsText(portsOfNodeOnly(vm))],
    ["Moved", moveText(vm)],
    ["Not moved", migrationText(vm)],
    ["Disk copy", diskCopyText(vm)],
    ["Older disks", vm.olderDisks.map(olderDisksText).join("; ")],
    ["Snapshots", status?.snapshots.join(" ") ?? ""],
    ["Backups", backupsText(vm.backups, nowMs)],
    ["Restarts", String(status?.restarts ?? 0)],
    ["Reboots", String(status?.reboots ?? 0)],
    ["Next restart", timestampText(status?.nextRestartTime)],
    ["Last exit", lastExitText(vm)],
    ["Exit details", status?.lastExit?.detail ?? ""],
    ["Created", changeText(vm.metadata?.created) || timestampText(vm.createTime)],
    ["Changed", vm.operations.length > 1 ? changeText(vm.metadata?.updated) : ""],
    ["Started", timestampText(status?.startTime)],
    ["Generation", `${vm.generation}${isBehind ? ` (the node has acted on ${status.observedGeneration})` : ""}`],
    ["Trace", vm.origin?.traceId ?? ""],
  ];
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
