/** Formats nodes for humans. */
import type { Node, SwitchOff } from "#gen/api/blixard/v1/node_pb.ts";
import {
  clockText,
  hasWrongClock,
  heldByStopped,
  healthOf,
  isUp,
  labelsText,
  nodeState,
  roundTripText,
  share,
  switchOffDetails,
  switchOffTitle,
  whyInState,
} from "#view/node-texts.ts";
import { ageText } from "#view/time.ts";
import { renderTable, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";

export function nodeTable(nodes: readonly Node[], nowMs: number, layout: TableLayout): readonly string[] {
  return renderTable(
    [
      { title: "NODE", value: (node) => node.id },
      {
        title: "STATE",
        value: nodeState,
        style: (node) => ({ good: "green", limited: "yellow", lost: "red" } as const)[healthOf(node)],
      },
      { title: "ROLE", value: (node) => (node.server ? "server" : "agent") },
      { title: "VMS", align: "right", value: (node) => String(node.vmCount) },
      { title: "VCPUS", align: "right", value: (node) => `${node.allocated?.vcpus ?? 0}/${node.capacity?.vcpus ?? 0}` },
      {
        title: "MEMORY",
        align: "right",
        value: (node) => share(node.allocated?.memoryBytes, node.capacity?.memoryBytes),
      },
      { title: "DISK", align: "right", value: (node) => share(node.allocated?.diskBytes, node.capacity?.diskBytes) },
      { title: "RTT", align: "right", value: roundTripText },
      {
        title: "CLOCK",
        align: "right",
        value: clockText,
        style: (node) => (hasWrongClock(node) ? "red" : undefined),
      },
      { title: "HELD BY STOPPED VMS", value: heldByStopped },
      { title: "LABELS", value: labelsText },
      { title: "RUNS UNDER", value: (node) => `${node.driver} ${node.accelerator}`.trim() },
      { title: "VERSION", value: (node) => node.version },
      { title: "UP", align: "right", value: (node) => (isUp(node) ? ageText(node.startTime, nowMs) : "") },
      { title: "WHY", value: whyInState },
    ],
    nodes,
    layout,
  );
}

export function switchOffLines(nodeId: string, switchOff: SwitchOff): readonly string[] {
  return [switchOffTitle(nodeId, switchOff), ...switchOffDetails(switchOff).map((text) => `  ${text}`)].map(printable);
}
