/** Decides whether a guest boots, or continues from a template or from its own suspension. */
import { stat } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { withWidthOfHost } from "#model/cluster/address-width.ts";
import { findOtherSetting } from "#model/image/template.ts";
import { succeeds } from "#base/waiting.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import type { GuestState, LaunchRequest } from "../../runtime.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import type { OfferingHost } from "../machine/launch-host.ts";
import { findDifferences } from "../plan/machine-compatibility.ts";
import { findMemoryDamage, forgetSuspension, readSuspension, type Suspension } from "./suspended-guest.ts";
import type { VmDirectory } from "../host/vm-directory.ts";

/** A state that the guest continues from, instead of a boot. */
export interface ResumeSource extends Suspension {
  readonly memory: "private" | "state" | "arriving";
  readonly devicesPath: string | undefined;
  /** Only a template has a memory file. */
  readonly memoryPath?: string;
}

/** Undefined: the guest boots. */
export async function findResumeSource(
  request: LaunchRequest,
  directory: VmDirectory,
  host: OfferingHost,
  signal: AbortSignal,
): Promise<ResumeSource | undefined> {
  if (request.arriving !== undefined) return acceptGuest(request.vmName, request.arriving, host);
  const suspension = await readSuspension(directory);
  if (suspension === undefined) return findTemplate(request, directory, host);
  const { vmName } = request;
  const damage = await findMemoryDamage(directory.memory, suspension, signal);
  if (damage !== undefined) {
    throw new BlixardError("SAVED_STATE_UNUSABLE", `the saved memory is ${damage}: ${directory.memory}`, {
      hint: `Restore the file. Or \`blixard vm restart ${vmName}\` boots the VM without it.`,
    });
  }
  const hostBits = host.capabilities.processor?.addressBits;
  const machine = withWidthOfHost(suspension.machine, hostBits, request.spec.memoryBytes);
  const differences = findDifferences(machine, host);
  if (differences.length === 0) return { ...suspension, machine, memory: "state", devicesPath: directory.memory };
  const waitsForKvm = suspension.machine.accelerator === "kvm" && host.capabilities.lacksKvm === true;
  throw new BlixardError(
    "SAVED_STATE_UNUSABLE",
    `VM ${vmName} was suspended on another machine: ${differences.join("; ")}`,
    {
      hint: waitsForKvm
        ? "It can continue when KVM works again. `blixard node list` says why it does not."
        : `\`blixard vm restart ${vmName}\` boots it without the saved memory.`,
    },
  );
}

/**
 * Call this before the guest runs. It then writes to its disks, so that no saved memory matches them any more. Durable.
 * Before that, a start may fail, and the next one continues from the template, too.
 */
export async function invalidateResumeSource(
  directory: VmDirectory,
  { machine }: Pick<InstanceNote, "machine">,
): Promise<void> {
  const isFromTemplate = machine.plan.memory?.kind === "private";
  if (isFromTemplate && !(await succeeds(stat(directory.continued)))) await replaceDurableFile(directory.continued, "");
  await forgetSuspension(directory);
}

/** The guest comes from another host, where it still runs. */
function acceptGuest(vmName: string, arriving: GuestState, host: OfferingHost): ResumeSource {
  const differences = findDifferences(arriving.machine, host);
  if (differences.length === 0) return { ...arriving, memory: "arriving", devicesPath: undefined };
  const message = `VM ${vmName} runs on another kind of machine: ${differences.join("; ")}`;
  throw new BlixardError("VM_STATE_CONFLICT", message, {
    hint: "Move it to a node whose processor has these features, and that has the same version of QEMU.",
  });
}

/** Undefined if the image is no template, or if the VM's disks have changed since it continued from it. */
async function findTemplate(
  { image, spec, vmId, vmName, soleAddressBits }: LaunchRequest,
  directory: VmDirectory,
  host: OfferingHost,
): Promise<ResumeSource | undefined> {
  const { guest } = image;
  if (guest === undefined || (await stat(directory.continued).catch(() => undefined)) !== undefined) return undefined;
  // They were changed before the first start, so the VM boots from the template's disk.
  if (findOtherSetting(spec, guest) !== undefined) return undefined;
  const attributes = { "blixard.vm.id": vmId, "blixard.vm.name": vmName };
  const machine = withWidthOfHost(guest.machine, soleAddressBits, spec.memoryBytes);
  const differences = findDifferences(machine, host);
  if (differences.length > 0) {
    const next = guest.fromImage
      ? "The node prepares it again for the next VMs."
      : "Create the template again: it was made from a running VM, which no node can repeat.";
    const reason = `template ${spec.image} was saved on another machine (${differences.join("; ")}), so the VM boots. ${next}`;
    host.telemetry.logger.warn(reason, attributes);
    return undefined;
  }
  return { ...guest, machine, memory: "private" };
}
