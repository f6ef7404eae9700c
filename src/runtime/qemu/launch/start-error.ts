/** Determines from its last output why a hypervisor could not start a guest. Pure. */
import { BlixardError } from "#base/errors.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { portTaken } from "../network/vm-network.ts";

export function planStartError(exit: VmExit, ports: readonly PublishedPort[]): BlixardError {
  const words = exit.detail;
  // The first line has QEMU's reason.
  const cause = new Error(words.trim() || "it said nothing");
  if (/Could not set up host forwarding rule|Failed to bind port|Couldn't listen/.test(words)) {
    return portTaken(ports, cause);
  }
  if (/No space left on device/.test(words)) {
    return new BlixardError("DISK_FULL", "QEMU found no space on the disk", {
      cause,
      hint: "Free space in the data directory.",
    });
  }
  if (/annot (allocate|set up guest) memory/.test(words)) {
    return new BlixardError("HYPERVISOR_FAILED", "the host has not enough memory for the guest", {
      cause,
      hint: "Give the VM less memory, or stop other VMs.",
    });
  }
  return new BlixardError("HYPERVISOR_FAILED", "QEMU ended at its start", {
    cause,
    hint: "`blixard vm get NAME` shows all of QEMU's output.",
  });
}
