/** `blixard vm list`. */
import { create, equals } from "@bufbuild/protobuf";
import { ListVmsResponseSchema, type Vm, VmFilterSchema, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { ageText } from "#view/time.ts";
import { boundPorts, portsText, stateName, whyNotRunning } from "#view/vm-texts.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand, flag } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import type { StyleName } from "../../output/style.ts";
import { type Column, withProjectColumn } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { createFilter, filterOptions } from "../../vm/vm-filter.ts";

export const vmList = defineCommand({
  summary: "Lists VMs.",
  description: "With -o json, the command prints all VMs as one ListVmsResponse.",
  options: {
    ...filterOptions,
    allProjects: allProjectsOption,
    quiet: flag("Print only the names, one per line. With --all-projects, print IDs, because names are not unique.", {
      short: "q",
    }),
    ...nodeOptions,
  },
  examples: {
    "List all VMs": "blixard vm list",
    "List failed VMs with a label": "blixard vm list --label tier=web --state failed",
    "Stop all VMs of a node": "blixard vm stop $(blixard vm list --quiet --node node-1)",
  },
  readOnly: true,
  run: async ({ node, io, printer }, _arguments, options) => {
    const vms = node.client(VmService);
    const { allProjects } = options;
    const filter = createFilter(options);
    const pages = await pagesOf(vms.listVms, { filter, allProjects });
    const all = { vms: pages.flatMap((page) => page.vms), orphanCount: pages.at(-1)?.orphanCount ?? 0 };
    if (options.quiet) return printer.lines(all.vms.map(({ id, name }) => printable(allProjects ? id : name)));
    await printer.list(ListVmsResponseSchema, all, {
      rows: all.vms,
      columns: withProjectColumn(vmColumns(io.now()), allProjects),
      whenEmpty: equals(VmFilterSchema, filter, create(VmFilterSchema)) ? "There are no VMs." : "No VM matches.",
    });
    if (all.vms.length === 0 && !allProjects) {
      const elsewhere = await vms.listVms({ filter, allProjects: true, pageSize: 1 });
      if (elsewhere.vms.length > 0) await printer.note("Other projects have some: add --project or --all-projects.");
    }
    if (all.orphanCount > 0) {
      await printer.note(
        `${all.orphanCount} more on the nodes without a record in the cluster: see \`blixard trash list -A\``,
      );
    }
  },
});

function vmColumns(nowMs: number): readonly Column<Vm>[] {
  return [
    { title: "NAME", value: (vm) => vm.name },
    { title: "STATE", value: (vm) => stateName(vm.status?.state), style: (vm) => stateStyle(vm.status?.state) },
    { title: "OWNER", value: ({ owner }) => (owner === undefined ? "" : `${owner.kind}/${owner.name}`) },
    { title: "NODE", value: (vm) => vm.status?.nodeId ?? "" },
    { title: "VCPUS", align: "right", value: (vm) => String(vm.spec?.vcpus ?? "") },
    { title: "MEMORY", align: "right", value: (vm) => approximateSize(vm.spec?.memoryBytes ?? 0n) },
    { title: "IMAGE", value: (vm) => vm.spec?.image ?? "" },
    { title: "ADDRESS", value: (vm) => vm.address },
    { title: "PORTS", value: (vm) => portsText(boundPorts(vm)) },
    { title: "RESTARTS", align: "right", value: (vm) => (vm.status?.restarts ? String(vm.status.restarts) : "") },
    { title: "AGE", align: "right", value: (vm) => ageText(vm.createTime, nowMs) },
    { title: "WHY", value: whyNotRunning },
  ];
}

function stateStyle(state: VmState | undefined): StyleName {
  if (state === VmState.RUNNING) return "green";
  if (state === VmState.FAILED || state === VmState.LOST) return "red";
  return state === VmState.STOPPED ? "dim" : "yellow";
}
