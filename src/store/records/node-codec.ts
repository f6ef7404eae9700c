/** Encodes nodes/<node>, node-policies/<node>, node-history/<node>, live/<node> and leadership/<role>. */
import {
  LivenessRecordSchema,
  NodeAnswerRecordSchema,
  NodeHistoryRecordSchema,
  NodeLifeEventRecordSchema,
  NodePolicyEventRecordSchema,
  NodePolicyRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import {
  type NodeHistory,
  type NodeLifeEvent,
  nodeLifeEventKinds,
  nodePolicyChanges,
  type NodePolicyEvent,
} from "#model/cluster/node-history.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import { traceCodec } from "#wire/common-codec.ts";
import { ifKnown, omitEmpty, oneOf, orElse, orFail, orUndefined, required } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";
import { registrationMapping } from "#wire/node-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

/** Operators' settings for a node. */
export interface NodePolicy {
  readonly cordoned: boolean;
  readonly draining: boolean;
  readonly removed: boolean;
  /** The node never gets a consensus member. */
  readonly barredFromConsensus?: boolean;
  /** The events say who made the changes, newest first. */
  readonly events?: readonly NodePolicyEvent[];
}

export const noNodePolicy: NodePolicy = { cordoned: false, draining: false, removed: false };

/** A lease is held by a node, in one run of its daemon. */
export interface LeaseHolder {
  readonly nodeId: string;
  /** Every start of the daemon has a new ID. */
  readonly instanceId: string;
  /** The holder writes this record with each heartbeat, at least this often. Otherwise, it only renews its lease. */
  readonly silenceLimitMs?: number;
}

/** The node in the stored response. */
export interface NodeAnswer {
  readonly registration: NodeRegistration;
  readonly policy: NodePolicy;
}

const policyEventMapping = mapModel<NodePolicyEvent>().to(NodePolicyEventRecordSchema, {
  change: orElse(oneOf(nodePolicyChanges), "cordon"),
  trace: orUndefined(traceCodec),
});

const policyMapping = mapModel<NodePolicy>().to(NodePolicyRecordSchema, { events: omitEmpty(policyEventMapping) });

const lifeEventMapping = mapModel<NodeLifeEvent>().to(NodeLifeEventRecordSchema, {
  kind: orFail(oneOf(nodeLifeEventKinds), "kind of event"),
});

export const nodeCodec = createRecordCodec(registrationMapping);
export const nodePolicyCodec = createRecordCodec(policyMapping);
export const leaseHolderCodec = createRecordCodec(mapModel<LeaseHolder>().to(LivenessRecordSchema));

export const nodeAnswerCodec = createRecordCodec(
  mapModel<NodeAnswer>().to(NodeAnswerRecordSchema, {
    registration: required(registrationMapping),
    policy: required(policyMapping),
  }),
);

/** Omits events of newer versions, which this one could not explain. */
export const nodeHistoryCodec = createRecordCodec(
  mapModel<NodeHistory>().to(NodeHistoryRecordSchema, { events: ifKnown(lifeEventMapping) }),
);
