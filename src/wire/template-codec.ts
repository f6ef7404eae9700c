/** Converts the guests of templates between model and messages. */
import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import {
  type GuestDevices as GuestDevicesMessage,
  GuestDevicesSchema,
  type SavedMachine as SavedMachineMessage,
  SavedMachineSchema,
  type Template,
  TemplateSchema,
} from "#gen/api/blixard/v1/template_pb.ts";
import { type SavedGuestRecord, SavedGuestRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { GuestDevices, ImageManifest, SavedGuest, SavedMachine } from "#model/image/image.ts";
import { invalid } from "#model/names.ts";
import { timeToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";
import { vmSpecFromMessage, vmSpecToMessage, vmSpecToReply } from "./vm-spec-codec.ts";

export function savedMachineToMessage({ hasBaggage, devices, ...machine }: SavedMachine): SavedMachineMessage {
  const processor = { cpuVendor: machine.cpuVendor ?? "", cpuFeatures: [...(machine.cpuFeatures ?? [])] };
  const message = create(SavedMachineSchema, { ...machine, ...processor, baggage: hasBaggage });
  message.devices = restoreUnknown(devices, create(GuestDevicesSchema, devices));
  return restoreUnknown(machine, message);
}

const VERSION = /^[\w.]*$/;
const CPU = /^[\w.-]*(?:,[+-][\w.-]+)*$/;

/**
 * For a message of another node. The version and the processor become parts of QEMU's arguments, where a comma begins
 * another option.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function parseSavedMachine(message: SavedMachineMessage | undefined): SavedMachine {
  const machine = savedMachineFromMessage(message);
  const hint = "Check whether that node runs an unchanged Blixard.";
  if (!VERSION.test(machine.hypervisorVersion))
    throw invalid("machine.hypervisorVersion", "the guest's node has sent an invalid version", hint);
  if (!CPU.test(machine.cpu)) throw invalid("machine.cpu", "the guest's node has sent an invalid processor", hint);
  return machine;
}

function savedMachineFromMessage(message = create(SavedMachineSchema)): SavedMachine {
  const { hypervisorVersion, accelerator, machineType, cpu, cpuVendor, cpuFeatures, tscKhz, baggage } = message;
  const machine: SavedMachine = {
    hypervisorVersion,
    accelerator: accelerator === "kvm" ? "kvm" : "tcg",
    machineType: machineType === "microvm" ? "microvm" : "q35",
    cpu,
    ...(cpuVendor === "" ? {} : { cpuVendor }),
    ...(cpuFeatures.length === 0 ? {} : { cpuFeatures }),
    tscKhz,
    hasBaggage: baggage,
    devices: devicesFromMessage(message.devices),
  };
  return keepUnknown(machine, message);
}

function devicesFromMessage(message: GuestDevicesMessage = create(GuestDevicesSchema)): GuestDevices {
  const { balloon, generationId, watchdog, networkQueues, vhost } = message;
  return keepUnknown({ balloon, generationId, watchdog, networkQueues, vhost }, message);
}

export function savedGuestToRecord(guest: SavedGuest): SavedGuestRecord {
  const message = create(SavedGuestRecordSchema, {
    spec: vmSpecToMessage(guest.spec),
    machine: savedMachineToMessage(guest.machine),
    bootMs: Math.round(guest.bootMs),
    fromImage: guest.fromImage,
  });
  return restoreUnknown(guest, message);
}

export function savedGuestFromRecord(record: SavedGuestRecord): SavedGuest | undefined {
  const { spec, machine, bootMs, fromImage } = record;
  if (spec === undefined) return undefined;
  const guest = { spec: vmSpecFromMessage(spec), machine: savedMachineFromMessage(machine), bootMs, fromImage };
  return keepUnknown(guest, record);
}

/** @param usedBy names of VMs */
export function templateToMessage(image: ImageManifest, guest: SavedGuest, usedBy: readonly string[]): Template {
  return create(TemplateSchema, {
    name: image.name,
    digest: image.digest,
    sizeBytes: BigInt(image.files.reduce((bytes, file) => bytes + file.sizeBytes, 0)),
    createTime: timeToMessage(image.createTimeMs),
    spec: vmSpecToReply(guest.spec),
    machine: savedMachineToMessage(guest.machine),
    bootDuration: durationFromMs(guest.bootMs),
    usedBy: [...usedBy],
    fromImage: guest.fromImage,
  });
}
