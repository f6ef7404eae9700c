/** Maps a VM's intent, placement and assignment to their records. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { PlacementRefusalSchema, VmMoveSchema, VmOperationSchema, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import {
  ArrivalRecordSchema,
  AssignmentRecordSchema,
  DiskCopyRecordSchema,
  DiskVolumeRecordSchema,
  type EffectiveSpecRecord,
  EffectiveSpecRecordSchema,
  FormerNetworkRecordSchema,
  MigrationRecordSchema,
  PlacementEventRecordSchema,
  PlacementRecordSchema,
  VmRecordSchema,
  VmReleaseRecordSchema,
  VmSettingsRecordSchema,
  VolumeDiskRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { DiskVolume } from "#model/vm/vm-disk.ts";
import {
  type PlacementEvent,
  type PlacementRefusal,
  placementRefusalReasons,
  type VmDiskCopy,
  type VmMigration,
  type VmMove,
  vmMoveReasons,
  type VmPlacement,
} from "#model/vm/vm-placement.ts";
import { type VolumeDisk, volumeDisksOf } from "#disks/rules/vm-volumes.ts";
import {
  type FormerNetwork,
  type VmAssignment,
  type VmIntent,
  type VmOperation,
  vmOperationKinds,
  type VmRelease,
  type VmSettings,
  type VmSpec,
} from "#model/vm/vm.ts";
import { traceCodec } from "./common-codec.ts";
import { desiredVmStateCodec } from "./enum-codec.ts";
import { type Codec, omitEmpty, oneOf, orElse, orUndefined, required } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";
import { networkFromMessage, networkToMessage } from "./vm-network-codec.ts";
import { vmSpecFromMessage, vmSpecToMessage } from "./vm-spec-codec.ts";
import { completionMapping, exitMapping, volumeStateCodec } from "./vm-status-codec.ts";
import { diskSetMapping, expiryMsCodec } from "./disk-set-codec.ts";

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

const settingsMapping = mapModel<VmSettings>().to(VmSettingsRecordSchema, {
  spec: encodedSpecCodec,
  secretVersions: omitEmpty(),
});

export const vmIntentMapping = mapModel<VmIntent>().to(VmRecordSchema, {
  spec: encodedSpecCodec,
  desiredState,
  origin: trace,
  operations: mapModel<VmOperation>().to(VmOperationSchema, { kind: operationKind, trace }),
  suspension: omitEmpty(oneOf(["requested", "earlier"])),
  secretVersions: omitEmpty(),
  trashSecretIds: omitEmpty(),
  purgeTimeMs: { ...expiryMsCodec, property: "expiry" },
  pending: settingsMapping,
  formerNetwork: mapModel<FormerNetwork>().to(FormerNetworkRecordSchema, {
    network: required({ toWire: networkToMessage, fromWire: networkFromMessage }),
  }),
  release: mapModel<VmRelease>().to(VmReleaseRecordSchema, {
    state: orElse(oneOf(["waiting", "proving", "undone", "failed"]), "failed"),
    earlier: settingsMapping,
  }),
  volumes: omitEmpty(),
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

const volumeDiskMapping = mapModel<VolumeDisk>().to(VolumeDiskRecordSchema, {
  kind: orElse(oneOf(["ephemeral", "persistent"]), "persistent"),
  volume: required(mapModel<DiskVolume>().to(DiskVolumeRecordSchema, { state: volumeStateCodec })),
});

const effectiveSpecCodec: Codec<VmSpec, EffectiveSpecRecord> = {
  toWire: (spec) =>
    restoreUnknown(
      spec,
      create(EffectiveSpecRecordSchema, {
        spec: encodedSpecCodec.toWire({ ...spec, disks: spec.disks.filter(({ volume }) => volume === undefined) }),
        volumes: volumeDisksOf(spec).map(volumeDiskMapping.toWire),
      }),
    ),
  fromWire(record) {
    const spec = keepUnknown(encodedSpecCodec.fromWire(record.spec), record);
    const volumes = record.volumes.map(volumeDiskMapping.fromWire);
    return volumes.length === 0 ? spec : { ...spec, disks: [...spec.disks, ...volumes] };
  },
};

const decisionRules = { nodeId: orUndefined(), refusals: refusalMapping, move: orUndefined(moveMapping) };

export const placementMapping = mapModel<VmPlacement>().to(PlacementRecordSchema, {
  ...decisionRules,
  history: mapModel<PlacementEvent>().to(PlacementEventRecordSchema, decisionRules),
  exits: exitMapping,
  migration: migrationMapping,
  diskCopy: diskCopyMapping,
  nextDiskCopy: diskCopyMapping,
  diskSets: diskSetMapping,
  volumes: volumeDiskMapping,
});

export const assignmentMapping = mapModel<VmAssignment>().to(AssignmentRecordSchema, {
  spec: required(effectiveSpecCodec),
  secretVersions: omitEmpty(),
  desiredState,
  operationKind,
  cause: trace,
  origin: trace,
  completion: completionMapping,
  updateCause: traceCodec,
  migration: migrationMapping,
  diskCopy: diskCopyMapping,
  nextDiskCopy: diskCopyMapping,
  // In a role of a newer version, the node runs no guest, and keeps its disk sets.
  role: orElse(oneOf(["primary", "copy", "receiver", "former"]), "former"),
  diskSets: diskSetMapping,
  arrival: mapModel<NonNullable<VmAssignment["arrival"]>>().to(ArrivalRecordSchema, {
    migration: required(migrationMapping),
  }),
});
