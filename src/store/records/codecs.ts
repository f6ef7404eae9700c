/** Encodes every kind of stored record. `kv/keys.ts` has their keys. */
import { BackupJobSchema, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupTargetStatusSchema } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { ProblemSchema, SilenceSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { ApplyPartRecordSchema, ApplyRecordSchema, StackRecordSchema } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { NotificationsRecordSchema } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import * as records from "#gen/store/blixard/store/v1/records_pb.ts";
import { Secret } from "#base/secret.ts";
import type { Kind, KindMessage, ObjectOf } from "#kinds/kind.ts";
import type { AccessToken, NodeKeys, User } from "#model/access/access.ts";
import {
  type Authority,
  type ClusterAuthorities,
  type Replacement,
  replacementSteps,
  type TrustedAuthority,
} from "#model/access/authority.ts";
import { allRights } from "#model/access/principal.ts";
import type { MemberReport } from "#model/cluster/consensus.ts";
import {
  type NodeHistory,
  type NodeLifeEvent,
  nodeLifeEventKinds,
  nodePolicyChanges,
  type NodePolicyEvent,
} from "#model/cluster/node-history.ts";
import {
  type KnownMember,
  type MemberEvent,
  memberEventKinds,
  type Outage,
  type ServingHistory,
} from "#model/group/serving-history.ts";
import { type Judgement, nodeVerdicts } from "#model/cluster/node-verdict.ts";
import type { MeasuredTime } from "#model/measured-time.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { withoutSecrets } from "#model/vm/vm-spec.ts";
import type { Vm, VmSettings } from "#model/vm/vm.ts";
import { traceCodec } from "#wire/common-codec.ts";
import { projectRolesCodec, tokenRoleCodec, userRoleCodec } from "#wire/enum-codec.ts";
import {
  type Codec,
  ifKnown,
  omitEmpty,
  oneOf,
  orElse,
  orFail,
  orUndefined,
  required,
  unchanged,
} from "#wire/field-rules.ts";
import { hexCodec, imageMapping } from "#wire/image-codec.ts";
import { mapModel } from "#wire/mapping.ts";
import { registrationMapping, serverPartMapping } from "#wire/node-codec.ts";
import { assignmentMapping, placementMapping, vmIntentMapping } from "#wire/vm-codec.ts";
import { vmStatusMapping } from "#wire/vm-status-codec.ts";
import { createMessageCodec, createRecordCodec, type RecordCodec } from "./record-codec.ts";

// --- VMs

export const vmIntentCodec = createRecordCodec(vmIntentMapping);
export const vmNameCodec = createRecordCodec(mapModel<{ readonly vmId: string }>().to(records.VmNameRecordSchema));
export const imageUserCodec = createRecordCodec(
  mapModel<{ readonly vmId?: string; readonly object?: string }>().to(records.ImageUserRecordSchema),
);
export const placementCodec = createRecordCodec(placementMapping);
export const assignmentCodec = createRecordCodec(assignmentMapping);
export const vmStatusCodec = createRecordCodec(vmStatusMapping);

// --- Nodes and the cluster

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

const policyEventMapping = mapModel<NodePolicyEvent>().to(records.NodePolicyEventRecordSchema, {
  change: orElse(oneOf(nodePolicyChanges), "cordon"),
  trace: orUndefined(traceCodec),
});

const policyMapping = mapModel<NodePolicy>().to(records.NodePolicyRecordSchema, {
  events: omitEmpty(policyEventMapping),
});

const lifeEventMapping = mapModel<NodeLifeEvent>().to(records.NodeLifeEventRecordSchema, {
  kind: orFail(oneOf(nodeLifeEventKinds), "kind of event"),
});

export const nodeCodec = createRecordCodec(registrationMapping);
export const nodePolicyCodec = createRecordCodec(policyMapping);
export const leaseHolderCodec = createRecordCodec(mapModel<LeaseHolder>().to(records.LivenessRecordSchema));

export const nodeAnswerCodec = createRecordCodec(
  mapModel<NodeAnswer>().to(records.NodeAnswerRecordSchema, {
    registration: required(registrationMapping),
    policy: required(policyMapping),
  }),
);

/** Omits events of newer versions, which this one could not explain. */
export const nodeHistoryCodec = createRecordCodec(
  mapModel<NodeHistory>().to(records.NodeHistoryRecordSchema, { events: ifKnown(lifeEventMapping) }),
);

const memberEventMapping = mapModel<MemberEvent>().to(records.MemberEventRecordSchema, {
  kind: orFail(oneOf(memberEventKinds), "kind of event"),
});

export const servingHistoryCodec = createRecordCodec(
  mapModel<ServingHistory>().to(records.ServingHistoryRecordSchema, {
    members: mapModel<KnownMember>().to(records.KnownMemberRecordSchema),
    events: ifKnown(memberEventMapping),
    outages: mapModel<Outage>().to(records.OutageRecordSchema),
  }),
);

export const judgementCodec = createRecordCodec(
  mapModel<Judgement>().to(records.JudgementRecordSchema, {
    // This verdict has the fewest effects.
    verdict: orElse(oneOf(nodeVerdicts), "daemon_silent"),
  }),
);

export const serverPartCodec = createRecordCodec(serverPartMapping);

export const memberReportCodec = createRecordCodec(
  mapModel<MemberReport>().to(records.MemberReportRecordSchema, {
    raftTerm: unchanged<bigint>(),
    raftIndex: unchanged<bigint>(),
    raftAppliedIndex: unchanged<bigint>(),
    databaseSizeBytes: unchanged<bigint>(),
  }),
);

export interface Cluster {
  /** The first node chooses this UUID when it starts. */
  readonly id: string;
  readonly name: string;
  readonly createTimeMs: number;
  /** See `store-format.ts`. */
  readonly storeFormat: number;
  /** See `failover-delay.ts`. Absent: VMs without a delay of their own fail over at once. */
  readonly failoverDelayMs?: number | undefined;
}

export const clusterCodec = createRecordCodec(mapModel<Cluster>().to(records.ClusterRecordSchema));

// --- Access

/** The stored response to the creation of a token. */
export interface TokenAnswer {
  readonly token: AccessToken;
  /** The token was made for this user. */
  readonly user: User | undefined;
}

/** Rights of a newer version allow nothing. */
const rights = omitEmpty(oneOf(allRights));

const tokenMapping = mapModel<AccessToken>().to(records.AccessTokenRecordSchema, {
  // A user with a role of a newer version may only read.
  role: orElse(tokenRoleCodec, "viewer"),
  projects: omitEmpty(),
  rights,
  name: orUndefined(),
  use: orUndefined(),
});

const userMapping = mapModel<User>().to(records.UserRecordSchema, {
  role: orUndefined(userRoleCodec),
  projects: omitEmpty(projectRolesCodec),
  rights,
});

export const accessTokenCodec = createRecordCodec(tokenMapping);
export const userCodec = createRecordCodec(userMapping);
export const nodeKeysCodec = createRecordCodec(mapModel<NodeKeys>().to(records.NodeKeysRecordSchema));

export const tokenAnswerCodec = createRecordCodec(
  mapModel<TokenAnswer>().to(records.TokenAnswerRecordSchema, {
    token: required(tokenMapping),
    user: orUndefined(userMapping),
  }),
);

const secretCodec: Codec<Secret, string> = {
  toWire: (secret) => secret.reveal(),
  fromWire: (text) => new Secret(text),
};

const replacementMapping = mapModel<Replacement>().to(records.ReplacementRecordSchema, {
  step: orFail(oneOf(replacementSteps), "step of a replacement"),
  keyHolderId: orUndefined(),
});

export const authoritiesCodec = createRecordCodec(
  mapModel<ClusterAuthorities>().to(records.AuthoritiesRecordSchema, {
    nodes: mapModel<Authority>().to(records.AuthorityRecordSchema, { privateKeyPem: secretCodec }),
    peers: mapModel<TrustedAuthority & Partial<Authority>>().to(records.AuthorityRecordSchema, {
      privateKeyPem: omitEmpty(secretCodec),
    }),
    replacement: orUndefined(replacementMapping),
    replaceTimeMs: orUndefined(),
  }),
);

// --- Images, objects, backups and trace rules

export const imageCodec = createRecordCodec(imageMapping);

export const imageDeletionCodec = createRecordCodec(
  mapModel<{ readonly timeMs: number }>().to(records.ImageDeletionRecordSchema),
);

const objectCodecs = new Map<object, unknown>();

export function objectCodec<T extends KindMessage>(kind: Kind<T>): RecordCodec<ObjectOf<T>> {
  return objectCodecs.getOrInsertComputed(kind, () => createObjectCodec(kind)) as RecordCodec<ObjectOf<T>>;
}

/** Objects are stored as the API's messages, so fields of newer versions survive by themselves. */
function createObjectCodec<T extends KindMessage>(kind: Kind<T>): RecordCodec<ObjectOf<T>> {
  return createRecordCodec<ObjectOf<T>, T>({
    schema: kind.schema,
    toWire: (object) => object,
    fromWire(message) {
      if (message.metadata === undefined || message.spec === undefined)
        throw new Error("it has no metadata or no spec");
      return message as ObjectOf<T>;
    },
  });
}

/** The holder of a use or a claim. */
export const holderCodec = createMessageCodec(ObjectReferenceSchema);

/** Like objects, these records are the API's messages. */
export const backupCodec = createMessageCodec(BackupSchema);
export const backupJobCodec = createMessageCodec(BackupJobSchema);
export const backupListingCodec = createMessageCodec(BackupTargetStatusSchema);

export const applyCodec = createMessageCodec(ApplyRecordSchema);
export const applyPartCodec = createMessageCodec(ApplyPartRecordSchema);
export const stackCodec = createMessageCodec(StackRecordSchema);

export const problemCodec = createMessageCodec(ProblemSchema);
export const silenceCodec = createMessageCodec(SilenceSchema);
export const notificationsCodec = createMessageCodec(NotificationsRecordSchema);

export const clusterKeyCodec = createMessageCodec(records.ClusterKeyRecordSchema);
export const measuredTimeCodec = createRecordCodec(mapModel<MeasuredTime>().to(records.MeasuredTimeRecordSchema));
export const acmeAccountCodec = createMessageCodec(records.AcmeAccountRecordSchema);

export const traceRuleCodec = createRecordCodec(
  mapModel<TraceRule>().to(records.TraceRuleRecordSchema, { traceId: orUndefined() }),
);

// --- Operations and their answers

export interface RecordedOperation {
  readonly operationId: string;
  /** Messages describe the operation with this text, such as "delete VM web". */
  readonly what: string;
  /** The SHA-256 of the request, in hex, tells a retry from another request with the same ID. */
  readonly requestDigest: string;
  /** Releases before 0.3.0 have stored the digest of a request with a secret here instead. */
  readonly secretDigest: string;
  readonly timeMs: number;
  /** Each kind of request has its own codec for the answer. */
  readonly answer: Uint8Array;
}

export const operationCodec = createRecordCodec(
  mapModel<RecordedOperation>().to(records.OperationRecordSchema, { requestDigest: hexCodec, secretDigest: hexCodec }),
);

export const emptyAnswerCodec = createRecordCodec(mapModel<object>().to(records.EmptyAnswerRecordSchema));

/** Responses never contain secrets. So they are gone as soon as the VM is deleted. */
const intentWithoutSecrets: typeof vmIntentMapping = {
  ...vmIntentMapping,
  toWire: ({ spec, pending, release, ...intent }) =>
    vmIntentMapping.toWire({
      ...intent,
      spec: withoutSecrets(spec),
      pending: settingsWithoutSecrets(pending),
      release: release && { ...release, earlier: settingsWithoutSecrets(release.earlier) },
    }),
};

function settingsWithoutSecrets(settings: VmSettings | undefined): VmSettings | undefined {
  return settings && { ...settings, spec: withoutSecrets(settings.spec) };
}

export const vmAnswerCodec = createRecordCodec(
  mapModel<Vm>().to(records.VmAnswerRecordSchema, {
    intent: required(intentWithoutSecrets),
    placement: orUndefined(placementMapping),
    status: required(vmStatusMapping),
  }),
);
