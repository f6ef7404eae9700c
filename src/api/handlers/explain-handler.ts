/** ExplainService: the timelines of VMs and nodes. */
import type { ServiceImpl } from "@connectrpc/connect";
import { type ExplainService, TimelineEntrySchema } from "#gen/api/blixard/v1/explain_pb.ts";
import { backupEntries } from "#control/backup/explain-backups.ts";
import { explainNode } from "#control/explain/explain-node.ts";
import { explainVm } from "#control/explain/explain-vm.ts";
import { inOrder, markIfInFuture, type TimelineEntry } from "#control/explain/timeline.ts";
import { withCommandsIn } from "#model/project.ts";
import { findNode, findVm } from "#store/cache/find.ts";
import { mapModel } from "#wire/mapping.ts";
import type { ServerPorts } from "../ports.ts";
import { readDrain } from "./read-drain.ts";

export function createExplainHandler(ports: ServerPorts): ServiceImpl<typeof ExplainService> {
  const { cache, clock } = ports;
  const present = (entry: TimelineEntry) => toMessage(markIfInFuture(entry, clock.now()));
  return {
    explainVm({ vm: reference, project }) {
      const view = cache.snapshot();
      const vm = findVm(view, reference, project);
      const { summary, entries } = explainVm(view, vm);
      const all = inOrder([...entries, ...backupEntries(view.backups, vm.intent)]);
      const inProject = (text: string): string => withCommandsIn(vm.intent.project, text);
      const shown = all.map((entry) => present({ ...entry, message: inProject(entry.message) }));
      return { vmId: vm.intent.id, name: vm.intent.name, summary: inProject(summary), entries: shown };
    },
    async explainNode({ node: reference }, { signal }) {
      const view = cache.snapshot();
      const node = findNode(view, reference);
      const { summary, entries } = explainNode(view, node);
      const drain = node.draining && !node.removed ? await readDrain(ports, node.id, signal) : undefined;
      return { nodeId: node.id, summary, entries: entries.map(present), switchOff: drain?.switchOff };
    },
  };
}

const toMessage = mapModel<Omit<TimelineEntry, "sortTimeMs">>().oneWayTo(TimelineEntrySchema, {
  traceId: { property: "trace", toWire: (trace: { readonly traceId: string }) => trace.traceId },
});
