/**
 * Converts nodes/<node>, node-policies/<node>, node-history/<node>, live/<node> and leadership/<role> between model and
 * messages.
 */
import { create } from "@bufbuild/protobuf";
import {
  LivenessRecordSchema,
  NodeAnswerRecordSchema,
  NodeHistoryRecordSchema,
  type NodeLifeEventRecord,
  NodeLifeEventRecordSchema,
  type NodePolicyEventRecord,
  NodePolicyEventRecordSchema,
  type NodePolicyRecord,
  NodePolicyRecordSchema,
  NodeRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import {
  type NodeHistory,
  type NodeLifeEvent,
  nodeLifeEventKinds,
  nodePolicyChanges,
  type NodePolicyEvent,
} from "#model/cluster/node-history.ts";
import { timeFromMessage, timeToMessage, traceContextFromMessage, traceContextToMessage } from "#wire/common-codec.ts";
import { registrationFromMessage, registrationToMessage } from "#wire/node-codec.ts";
import { keepUnknown, restoreUnknown } from "#wire/unknown-fields.ts";
import { createRecordCodec } from "./record-codec.ts";

/** Operators' settings for a node. */
export interface NodePolicy {
  readonly cordoned: boolean;
  readonly draining: boolean;
  readonly removed: boolean;
  /** The node never gets a consensus member. */
  readonly barredFromConsensus?: boolean;
  /** Who made the changes, newest first. */
  readonly events?: readonly NodePolicyEvent[];
}

export const noNodePolicy: NodePolicy = { cordoned: false, draining: false, removed: false };

/** Holder of a lease: a node, in one run of its daemon. */
export interface LeaseHolder {
  readonly nodeId: string;
  /** New for every start of the daemon. */
  readonly instanceId: string;
  /** The holder writes this record with each heartbeat, at least this often. Undefined: it only renews its lease. */
  readonly silenceLimitMs?: number;
}

export const nodeCodec = createRecordCodec(NodeRecordSchema, registrationFromMessage, registrationToMessage);

export const nodePolicyCodec = createRecordCodec(NodePolicyRecordSchema, policyFromMessage, policyToMessage);

/** The node in the stored response. */
export interface NodeAnswer {
  readonly registration: NodeRegistration;
  readonly policy: NodePolicy;
}

export const nodeAnswerCodec = createRecordCodec(
  NodeAnswerRecordSchema,
  ({ node, policy }): NodeAnswer => {
    if (node === undefined || policy === undefined) throw new Error("the answer has no node");
    return { registration: registrationFromMessage(node), policy: policyFromMessage(policy) };
  },
  ({ registration, policy }) =>
    create(NodeAnswerRecordSchema, { node: registrationToMessage(registration), policy: policyToMessage(policy) }),
);

export const nodeHistoryCodec = createRecordCodec(
  NodeHistoryRecordSchema,
  ({ nodeId, events, alive, server, startTime }): NodeHistory => ({
    nodeId,
    events: events.flatMap(lifeEventFromMessage),
    alive,
    server,
    startTimeMs: timeFromMessage(startTime),
  }),
  ({ nodeId, events, alive, server, startTimeMs }: NodeHistory) =>
    create(NodeHistoryRecordSchema, {
      nodeId,
      events: events.map(lifeEventToMessage),
      alive,
      server,
      startTime: timeToMessage(startTimeMs),
    }),
);

function policyFromMessage(message: NodePolicyRecord): NodePolicy {
  const { cordoned, draining, removed, barredFromConsensus, events } = message;
  return { cordoned, draining, removed, barredFromConsensus, events: events.map(policyEventFromMessage) };
}

function policyToMessage({ events = [], ...policy }: NodePolicy): NodePolicyRecord {
  return create(NodePolicyRecordSchema, { ...policy, events: events.map(policyEventToMessage) });
}

/** Omits events of newer versions, which this one could not explain. */
function lifeEventFromMessage(message: NodeLifeEventRecord): readonly NodeLifeEvent[] {
  const kind = nodeLifeEventKinds.find((known) => known === message.kind);
  return kind === undefined ? [] : [keepUnknown({ kind, timeMs: timeFromMessage(message.time) }, message)];
}

function lifeEventToMessage(event: NodeLifeEvent): NodeLifeEventRecord {
  const { kind, timeMs } = event;
  return restoreUnknown(event, create(NodeLifeEventRecordSchema, { kind, time: timeToMessage(timeMs) }));
}

function policyEventFromMessage(message: NodePolicyEventRecord): NodePolicyEvent {
  const event: NodePolicyEvent = {
    change: nodePolicyChanges.find((known) => known === message.change) ?? "cordon",
    timeMs: timeFromMessage(message.time),
    caller: message.caller,
    trace: traceContextFromMessage(message.trace),
  };
  return keepUnknown(event, message);
}

function policyEventToMessage(event: NodePolicyEvent): NodePolicyEventRecord {
  const { change, timeMs, caller } = event;
  const message = create(NodePolicyEventRecordSchema, {
    change,
    time: timeToMessage(timeMs),
    caller,
    trace: traceContextToMessage(event.trace),
  });
  return restoreUnknown(event, message);
}

export const leaseHolderCodec = createRecordCodec(
  LivenessRecordSchema,
  ({ nodeId, instanceId, silenceLimitMs }): LeaseHolder => ({
    nodeId,
    instanceId,
    ...(silenceLimitMs === 0 ? {} : { silenceLimitMs }),
  }),
  (holder: LeaseHolder) => create(LivenessRecordSchema, holder),
);
