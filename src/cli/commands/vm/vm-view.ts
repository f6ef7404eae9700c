/** Formats VMs for humans: table rows, details, one-line states. */
import { DesiredVmState, type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { groupRefusals } from "#model/vm/refusal-groups.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { backupsText } from "#view/backup-texts.ts";
import { enumText } from "#view/enum-text.ts";
import { ageText, changeText, timestampText } from "#view/time.ts";
import {
  boundPorts,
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
  whyNotRunning,
} from "#view/vm-texts.ts";
import { type Column, renderProperties, renderTable, type TableLayout } from "../../output/table.ts";
import type { StyleName } from "../../output/style.ts";

function stateStyle(state: VmState | undefined): StyleName {
  if (state === VmState.RUNNING) return "green";
  if (state === VmState.FAILED || state === VmState.LOST) return "red";
  return state === VmState.STOPPED ? "dim" : "yellow";
}

export function vmColumns(nowMs: number): readonly Column<Vm>[] {
  return [
    { title: "NAME", value: (vm) => vm.name },
    { title: "STATE", value: (vm) => stateName(vm.status?.state), style: (vm) => stateStyle(vm.status?.state) },
    { title: "NODE", value: (vm) => vm.status?.nodeId ?? "" },
    { title: "VCPUS", align: "right", value: (vm) => String(vm.spec?.vcpus ?? "") },
    { title: "MEMORY", align: "right", value: (vm) => approximateSize(Number(vm.spec?.memoryBytes ?? 0n)) },
    { title: "IMAGE", value: (vm) => vm.spec?.image ?? "" },
    { title: "ADDRESS", value: (vm) => vm.address },
    { title: "PORTS", value: (vm) => portsText(boundPorts(vm)) },
    { title: "RESTARTS", align: "right", value: (vm) => (vm.status?.restarts ? String(vm.status.restarts) : "") },
    { title: "AGE", align: "right", value: (vm) => ageText(vm.createTime, nowMs) },
    { title: "WHY", value: whyNotRunning },
  ];
}

export function vmDetails(
  vm: Vm,
  nowMs: number,
  layout: TableLayout,
  usage: readonly (readonly [string, string])[] = [],
): readonly string[] {
  const { status } = vm;
  const exit = status?.lastExit;
  const properties: readonly (readonly [string, string])[] = [
    ["Name", vm.name],
    ["Project", vm.project === DEFAULT_PROJECT ? "" : vm.project],
    ["Id", vm.id],
    ["State", joined(stateName(status?.state), ageSuffix(status?.stateTime, nowMs))],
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
    ["Exit details", exit?.detail ?? ""],
    ["Created", changeText(vm.metadata?.created) || timestampText(vm.createTime)],
    ["Changed", vm.operations.length > 1 ? changeText(vm.metadata?.updated) : ""],
    ["Started", timestampText(status?.startTime)],
    [
      "Generation",
      `${vm.generation}${status !== undefined && status.observedGeneration < vm.generation ? ` (the node has acted on ${status.observedGeneration})` : ""}`,
    ],
    ["Trace", vm.origin?.traceId ?? ""],
  ];
  return [...renderProperties(properties, layout), ...refusalLines(vm, layout), ...operationLines(vm, layout)];
}

function refusalLines(vm: Vm, layout: TableLayout): readonly string[] {
  const refusals = groupRefusals(vm.status?.refusals ?? []);
  if (refusals.length === 0) return [];
  return [
    "",
    "No node is suitable:",
    ...renderTable(
      [
        { title: "NODE", value: (refusal) => refusal.nodeIds.join(",") || "-" },
        { title: "REASON", value: (refusal) => refusal.reason },
        { title: "MESSAGE", value: (refusal) => refusal.text },
      ],
      refusals,
      // The messages are what people look for here.
      { ...layout, width: undefined },
    ),
  ];
}

function operationLines(vm: Vm, layout: TableLayout): readonly string[] {
  if (vm.operations.length === 0) return [];
  return [
    "",
    ...renderTable(
      [
        { title: "OPERATION", value: (operation) => operation.kind },
        { title: "TIME", value: (operation) => timestampText(operation.time) },
        { title: "ID", value: (operation) => operation.operationId },
        { title: "TRACE", value: (operation) => operation.trace?.traceId ?? "" },
      ],
      vm.operations,
      layout,
    ),
  ];
}

function ageSuffix(time: Parameters<typeof ageText>[0], nowMs: number): string {
  const age = ageText(time, nowMs);
  return age === "" ? "" : `for ${age}`;
}
