/** Converts vms/<id> and vm-names/<name> between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  ImageUserRecordSchema,
  type NetworkAddressRecord,
  NetworkAddressRecordSchema,
  type OwnSettingsRecord,
  OwnSettingsRecordSchema,
  VmNameRecordSchema,
  type VmRecord,
  VmRecordSchema,
  type VmSettingsRecord,
  VmSettingsRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { VmIntent, VmSettings } from "#model/vm/vm.ts";
import { timeFromMessage, timeToMessage, traceContextFromMessage, traceContextToMessage } from "#wire/common-codec.ts";
import { desiredVmStateCodec } from "#wire/enum-codec.ts";
import { keepUnknown, restoreUnknown } from "#wire/unknown-fields.ts";
import { vmOperationFromMessage, vmOperationToMessage } from "#wire/vm-operation-codec.ts";
import { type DecodeVmSpec, decodeVmSpec, encodeVmSpec } from "#wire/vm-spec-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export const vmIntentCodec = createRecordCodec(VmRecordSchema, vmIntentFromMessage, vmIntentToMessage);

export const vmNameCodec = createRecordCodec(
  VmNameRecordSchema,
  (message) => ({ vmId: message.vmId }),
  (value: { readonly vmId: string }) => create(VmNameRecordSchema, { vmId: value.vmId }),
);

export const imageUserCodec = createRecordCodec(
  ImageUserRecordSchema,
  (message) => ({ vmId: message.vmId }),
  (value: { readonly vmId: string }) => create(ImageUserRecordSchema, { vmId: value.vmId }),
);

export function vmIntentFromMessage(message: VmRecord, decodeSpec: DecodeVmSpec = decodeVmSpec): VmIntent {
  const intent: VmIntent = {
    id: message.id,
    project: message.project,
    name: message.name,
    ...settingsFromMessage(message, decodeSpec),
    // An unknown request of a newer version is ignored, so the VM stays as it is.
    desiredState: desiredVmStateCodec.fromWire(message.desiredState) ?? "running",
    generation: Number(message.generation),
    restartGeneration: Number(message.restartGeneration),
    force: message.force,
    createTimeMs: timeFromMessage(message.createTime),
    origin: traceContextFromMessage(message.origin),
    operations: message.operations.map(vmOperationFromMessage),
    createOperationId: message.createOperationId,
    ...(message.isReleasingVolumes && { isReleasingVolumes: true }),
    ...(message.purgeTime && { purgeTimeMs: timeFromMessage(message.purgeTime) }),
    ...(message.formerVolumes.length > 0 && { formerVolumes: message.formerVolumes }),
    ...((message.suspension === "requested" || message.suspension === "earlier") && { suspension: message.suspension }),
    ...(message.updateCount > 0 && { updateCount: message.updateCount }),
    ...(message.appliedFrom !== "" && { appliedFrom: message.appliedFrom }),
    ...((message.secretReferencesAuthor !== "" || Object.keys(message.secretReferences).length > 0) && {
      secretReferences: { author: message.secretReferencesAuthor, byField: message.secretReferences },
    }),
    ...(message.restoreJobId !== "" && { restoreJobId: message.restoreJobId }),
    ...(message.networkAddress && { networkAddress: addressFromMessage(message.networkAddress) }),
    ...(message.pending && { pending: settingsFromMessage(message.pending, decodeSpec) }),
  };
  // Not with the pending settings, which later become a part of the VM's own record.
  return message.pending === undefined ? intent : keepUnknown(intent, message.pending, "pending");
}

export function vmIntentToMessage(intent: VmIntent): VmRecord {
  return create(VmRecordSchema, {
    id: intent.id,
    project: intent.project,
    name: intent.name,
    ...settingsToMessage(intent),
    desiredState: desiredVmStateCodec.toWire(intent.desiredState),
    generation: BigInt(intent.generation),
    restartGeneration: BigInt(intent.restartGeneration),
    force: intent.force,
    createTime: timeToMessage(intent.createTimeMs),
    origin: traceContextToMessage(intent.origin),
    operations: intent.operations.map(vmOperationToMessage),
    createOperationId: intent.createOperationId,
    isReleasingVolumes: intent.isReleasingVolumes === true,
    purgeTime: intent.purgeTimeMs === undefined ? undefined : timeToMessage(intent.purgeTimeMs),
    formerVolumes: [...(intent.formerVolumes ?? [])],
    suspension: intent.suspension ?? "",
    updateCount: intent.updateCount ?? 0,
    appliedFrom: intent.appliedFrom ?? "",
    secretReferences: { ...intent.secretReferences?.byField },
    secretReferencesAuthor: intent.secretReferences?.author ?? "",
    restoreJobId: intent.restoreJobId ?? "",
    pending:
      intent.pending &&
      restoreUnknown(intent, create(VmSettingsRecordSchema, settingsToMessage(intent.pending)), "pending"),
    networkAddress: intent.networkAddress && addressToMessage(intent.networkAddress),
  });
}

type NetworkAddress = NonNullable<VmIntent["networkAddress"]>;

function addressFromMessage(message: NetworkAddressRecord): NetworkAddress {
  return keepUnknown({ networkId: message.networkId, address: message.address }, message);
}

function addressToMessage(address: NetworkAddress): NetworkAddressRecord {
  return restoreUnknown(address, create(NetworkAddressRecordSchema, address));
}

type SettingsFields = Omit<VmSettingsRecord, "$typeName" | "$unknown">;

function settingsFromMessage(message: SettingsFields, decodeSpec: DecodeVmSpec): VmSettings {
  return {
    spec: decodeSpec(message.spec),
    imageDigest: message.imageDigest,
    isImageShared: message.isImageShared,
    imageDiskBytes: Number(message.imageDiskBytes),
    isNodeLossDefault: message.isNodeLossDefault,
    ...(message.rootResetTimeMs > 0n && { rootResetTimeMs: Number(message.rootResetTimeMs) }),
    ...(message.beforeVolumes && { beforeVolumes: ownSettingsFromMessage(message.beforeVolumes) }),
  };
}

function settingsToMessage(settings: VmSettings): SettingsFields {
  return {
    spec: encodeVmSpec(settings.spec),
    imageDigest: settings.imageDigest,
    isImageShared: settings.isImageShared,
    imageDiskBytes: BigInt(settings.imageDiskBytes),
    isNodeLossDefault: settings.isNodeLossDefault,
    rootResetTimeMs: BigInt(settings.rootResetTimeMs ?? 0),
    beforeVolumes: settings.beforeVolumes && ownSettingsToMessage(settings.beforeVolumes),
  };
}

type OwnSettings = NonNullable<VmSettings["beforeVolumes"]>;

function ownSettingsFromMessage(message: OwnSettingsRecord): OwnSettings {
  const { diskCopies, restartsElsewhere } = message;
  return keepUnknown({ diskCopies, onNodeLoss: restartsElsewhere ? "restart" : "hold" } as const, message);
}

function ownSettingsToMessage(own: OwnSettings): OwnSettingsRecord {
  const fields = { diskCopies: own.diskCopies, restartsElsewhere: own.onNodeLoss === "restart" };
  return restoreUnknown(own, create(OwnSettingsRecordSchema, fields));
}
