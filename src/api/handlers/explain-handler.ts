/** ExplainService: the timelines of VMs, nodes, groups and services. */
import type { ServiceImpl } from "@connectrpc/connect";
import {
  type ExplainService,
  type TimelineEntry as EntryMessage,
  TimelineEntrySchema,
} from "#gen/api/blixard/v1/explain_pb.ts";
import { createTurns } from "#base/turns.ts";
import { backupEntries } from "#control/backup/explain-backups.ts";
import { explainMembers } from "#control/explain/explain-members.ts";
import { explainNode } from "#control/explain/explain-node.ts";
import { explainVm, failoverEntries } from "#control/explain/explain-vm.ts";
import { inOrder, markIfInFuture, type TimelineEntry } from "#control/explain/timeline.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { explainGroup, warningsOfGroup } from "#kinds/declared/group/group-texts.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { findObject } from "#kinds/plan-object.ts";
import { NO_HISTORY } from "#model/group/serving-history.ts";
import { withCommandsIn } from "#model/project.ts";
import { findNode, findVm } from "#store/cache/find.ts";
import { groupTimeline } from "#view/group/release-texts.ts";
import { changeEntry, explainObject } from "#view/object-timeline.ts";
import { problemTimeline } from "#view/problem-timeline.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { mapModel } from "#wire/mapping.ts";
import { principalOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { readDrain } from "./read-drain.ts";
import { indexServiceParts } from "./service-parts.ts";
import { showTo } from "./shown-objects.ts";
import { summarizeServices } from "./summarize-services.ts";

/** A service may select thousands of VMs. Its timeline has the newest entries. */
const MAXIMUM_ENTRIES_OF_PARTS = 200;

export function createExplainHandler(ports: ServerPorts): ServiceImpl<typeof ExplainService> {
  const { cache, clock } = ports;
  const present = (entry: TimelineEntry) => toMessage(markIfInFuture(entry, clock.now()));

  /** Adds what happened to its members to what its own record says. */
  function withMembers({ metadata }: ObjectOf, sentences: readonly string[], entries: readonly EntryMessage[]) {
    const history = cache.snapshot().servingHistories.get(metadata.id)?.value ?? NO_HISTORY;
    const members = explainMembers(history, clock.now());
    const own = entries.map((message) => ({ timeMs: timeFromMessage(message.time), message }));
    const ofMembers = members.entries.map((entry) => ({ timeMs: entry.timeMs, message: present(entry) }));
    return {
      summary: [...sentences, members.summary].join(" ").trim(),
      entries: [...own, ...ofMembers].toSorted((one, other) => one.timeMs - other.timeMs).map(({ message }) => message),
      outages: history.outages.toReversed().map(({ startTimeMs, endTimeMs, ...rest }) => ({
        startTime: timeToMessage(startTimeMs),
        ...(endTimeMs !== undefined && { endTime: timeToMessage(endTimeMs) }),
        ...rest,
      })),
    };
  }

  return {
    explainGroup(request, context) {
      const group = showTo(context, ports).object(groupKind, findObject(cache.snapshot(), groupKind, request));
      const entries = [...changeEntry(group.metadata.created, "created it"), ...groupTimeline(group)];
      return withMembers(group, [explainGroup(group), ...warningsOfGroup(group)], entries);
    },
    explainService(request, context) {
      const show = showTo(context, ports);
      const stored = findObject(cache.snapshot(), serviceKind, request);
      const service = show.object(serviceKind, stored);
      const { summary, entries } = explainObject(serviceKind, service);
      const partsOf = indexServiceParts(cache.snapshot(), service.metadata.project, {
        nowMs: clock.now(),
        withEnded: true,
      });
      const { groups, vms, problems } = partsOf(stored);
      const ofParts = [
        ...groups.flatMap((group) => groupTimeline(show.message(groupKind.schema, group))),
        ...vms.flatMap(failoverEntries).map(present),
        ...problems.flatMap(problemTimeline),
      ].toSorted((one, other) => timeFromMessage(one.time) - timeFromMessage(other.time));
      const sentences = [summary, ...(serviceKind.warnings?.(service) ?? [])];
      return withMembers(service, sentences, [...entries, ...ofParts.slice(-MAXIMUM_ENTRIES_OF_PARTS)]);
    },
    summarizeServices(request, { values, signal }) {
      const reading = { view: cache.snapshot(), principal: principalOf(values), nowMs: clock.now() };
      return summarizeServices({ ...reading, turns: createTurns(clock, signal) }, request);
    },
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

const toMessage = mapModel<Omit<TimelineEntry, "sortTimeMs"> & { readonly path?: string }>().oneWayTo(
  TimelineEntrySchema,
  {
    traceId: { property: "trace", toWire: (trace: { readonly traceId: string }) => trace.traceId },
  },
);
