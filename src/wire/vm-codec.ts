/** Maps a VM's intent, placement and assignment to their records. */
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  PlacementRefusalSchema,
  VmMoveSchema,
  VmOlderDisksSchema,
  VmOperationSchema,
  VmSpecSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import {
  AssignmentRecordSchema,
  DiskCopyRecordSchema,
  MigrationRecordSchema,
  OwnSettingsRecordSchema,
  PlacementEventRecordSchema,
  PlacementRecordSchema,
  VmRecordSchema,
  VmSettingsRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import {
  type OlderDisks,
  type PlacementEvent,
  type PlacementRefusal,
  placementRefusalReasons,
  type VmDiskCopy,
  type VmMigration,
  type VmMove,
  vmMoveReasons,
  type VmPlacement,
} from "#model/vm/vm-placement.ts";
import {
  type VmAssignment,
  type VmIntent,
  type VmOperation,
  vmOperationKinds,
  type VmSettings,
  type VmSpec,
} from "#model/vm/vm.ts";
import { traceCodec } from "./common-codec.ts";
import { desiredVmStateCodec } from "./enum-codec.ts";
import { type Codec, omitEmpty, oneOf, orElse, orUndefined } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";
import { vmSpecFromMessage, vmSpecToMessage } from "./vm-spec-codec.ts";
import { completionMapping, exitMapping } from "./vm-status-codec.ts";

const MAXIMUM_SHARED_SPECS = 10_000;
/** Longer specs contain data of a single VM. */
const MAXIMUM_SHARED_SPEC_BYTES = 2048;
const sharedSpecs = new Map<string, VmSpec>();

/** Many VMs have the same spec. It is decoded once, and their records share the value. */
const encodedSpecCodec: Codec<VmSpec, Uint8Array> = {
  toWire: (spec) => toBinary(VmSpecSchema, vmSpecToMessage(spec)),
  fromWire(bytes) {
    const decode = () => vmSpecFromMessage(fromBinary(VmSpecSchema, bytes));
    if (bytes.length > MAXIMUM_SHARED_SPEC_BYTES) return decode();
    if (sharedSpecs.size >= MAXIMUM_SHARED_SPECS) sharedSpecs.clear();
    const key = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
    return sharedSpecs.getOrInsertComputed(key, decode);
  },
};

/** A request of a newer version must not stop or delete a guest. */
const desiredState = orElse(desiredVmStateCodec, "running");
/** An operation of a newer version becomes the only one that has no effect. */
const operationKind = orElse(oneOf(vmOperationKinds), "create");
const moveReason = orElse(oneOf(vmMoveReasons), "node_lost");
const trace = orUndefined(traceCodec);

const settingsRules = {
  spec: encodedSpecCodec,
  beforeVolumes: mapModel<NonNullable<VmSettings["beforeVolumes"]>>().to(OwnSettingsRecordSchema, {
    onNodeLoss: orElse(oneOf(["restart", "hold"]), "hold"),
  }),
};

export const vmIntentMapping = mapModel<VmIntent>().to(VmRecordSchema, {
  ...settingsRules,
  desiredState,
  origin: trace,
  operations: mapModel<VmOperation>().to(VmOperationSchema, { kind: operationKind, trace }),
  suspension: omitEmpty(oneOf(["requested", "earlier"])),
  pending: mapModel<VmSettings>().to(VmSettingsRecordSchema, settingsRules),
  formerVolumes: omitEmpty(),
});

const refusalMapping = mapModel<PlacementRefusal>().to(PlacementRefusalSchema, {
  reason: orElse(oneOf(placementRefusalReasons), "no_nodes"),
});

const moveMapping = mapModel<VmMove>().to(VmMoveSchema, { reason: moveReason, trace, caller: omitEmpty() });

const migrationMapping = mapModel<VmMigration>().to(MigrationRecordSchema, { reason: moveReason, trace });

const diskCopyMapping = mapModel<VmDiskCopy>().to(DiskCopyRecordSchema, {
  // Nobody may rely on a copy whose state is of a newer version.
  state: orElse(oneOf(["copying", "complete", "ended"]), "ended"),
});

export const olderDisksMapping = mapModel<OlderDisks>().to(VmOlderDisksSchema, {
  unknown: { property: "isUnknown" },
  differs: omitEmpty(),
});

const decisionRules = { nodeId: orUndefined(), refusals: refusalMapping, move: orUndefined(moveMapping) };

export const placementMapping = mapModel<VmPlacement>().to(PlacementRecordSchema, {
  ...decisionRules,
  history: mapModel<PlacementEvent>().to(PlacementEventRecordSchema, decisionRules),
  exits: exitMapping,
  migration: migrationMapping,
  diskCopy: diskCopyMapping,
  olderDisks: omitEmpty(olderDisksMapping),
  earlierEpochs: omitEmpty(),
});

export const assignmentMapping = mapModel<VmAssignment>().to(AssignmentRecordSchema, {
  spec: encodedSpecCodec,
  desiredState,
  operationKind,
  cause: trace,
  origin: trace,
  completion: completionMapping,
  updateCause: traceCodec,
  migration: migrationMapping,
  diskCopy: diskCopyMapping,
  obsoleteDisks: omitEmpty(),
  formerVolumes: omitEmpty(),
});
