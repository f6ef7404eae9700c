/** ExplainService. */
import { create } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import {
  type ExplainService,
  type TimelineEntry as TimelineEntryMessage,
  TimelineEntrySchema,
} from "#gen/api/blixard/v1/explain_pb.ts";
import { explainNode } from "#control/explain/explain-node.ts";
import { explainVm } from "#control/explain/explain-vm.ts";
import type { TimelineEntry } from "#control/explain/timeline.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { findNode, findVm } from "#store/cache/find.ts";

export function createExplainHandler({
  cache,
}: {
  readonly cache: Pick<WatchCache, "snapshot">;
}): ServiceImpl<typeof ExplainService> {
  return {
    explainVm({ vm: reference }) {
      const view = cache.snapshot();
      const vm = findVm(view, reference);
      const { summary, entries } = explainVm(view, vm);
      return { vmId: vm.intent.id, name: vm.intent.name, summary, entries: entries.map(toMessage) };
    },
    explainNode({ node: reference }) {
      const view = cache.snapshot();
      const node = findNode(view, reference);
      const { summary, entries } = explainNode(view, node);
      return { nodeId: node.id, summary, entries: entries.map(toMessage) };
    },
  };
}

function toMessage({ timeMs, kind, actor, message, reasons, trace }: TimelineEntry): TimelineEntryMessage {
  return create(TimelineEntrySchema, {
    time: timeToMessage(timeMs),
    kind,
    actor,
    message,
    reasons: [...reasons],
    traceId: trace?.traceId ?? "",
  });
}
