/** Converts the guests of templates between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type SavedMachine as SavedMachineMessage, SavedMachineSchema } from "#gen/api/blixard/v1/template_pb.ts";
import type { SavedMachine } from "#model/image/image.ts";
import { invalid } from "#model/names.ts";
import { machineTypeCodec } from "./vm-status-codec.ts";
import { mapModel } from "./mapping.ts";
import { omitEmpty, oneOf, orElse, required } from "./field-rules.ts";

export const savedMachineMapping = mapModel<SavedMachine>().to(SavedMachineSchema, {
  accelerator: orElse(oneOf(["kvm", "tcg"]), "tcg"),
  machineType: machineTypeCodec,
  cpuVendor: omitEmpty(),
  cpuFeatures: omitEmpty(),
  diskSlots: omitEmpty(),
  imageSlots: omitEmpty(),
  baggage: { property: "hasBaggage" },
  devices: required(),
});

const VERSION = /^[\w.]*$/;
const CPU = /^[\w.-]*(?:,[+-][\w.-]+)*$/;

/**
 * Checks a message of another node. The version and the processor become parts of QEMU's arguments, where a comma begins
 * another option.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function parseSavedMachine(message: SavedMachineMessage | undefined): SavedMachine {
  const machine = savedMachineMapping.fromWire(message ?? create(SavedMachineSchema));
  const hint = "Check whether that node runs an unchanged Blixard.";
  if (!VERSION.test(machine.hypervisorVersion))
    throw invalid("machine.hypervisorVersion", "the guest's node has sent an invalid version", hint);
  if (!CPU.test(machine.cpu)) throw invalid("machine.cpu", "the guest's node has sent an invalid processor", hint);
  return machine;
}
