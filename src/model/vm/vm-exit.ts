/** Meaning of each cause of a guest's exit, as a table. Pure. */
import type { ErrorCode } from "#base/errors.ts";
import { formatSize } from "#base/quantity.ts";

export const vmExitCauses = [
  "shutdown",
  /** The program of a container image ended with exit code 0. */
  "completed",
  /** It ended with another exit code, or by a signal. */
  "program_failed",
  /** The guest's kernel killed it for lack of memory. */
  "out_of_memory",
  "reboot",
  /** Another reboot after several in a short time. Only the restart policy reports it. */
  "reboot_loop",
  "panic",
  /** The kernel panicked before it started anything, so it would panic again. */
  "boot_panic",
  "no_bootable_device",
  "crash",
  "killed",
  "host_out_of_memory",
  "watchdog",
  "boot_timeout",
  "liveness_failed",
  "guardian_lost",
  /** An operator stopped the guardian, which shut its guests down. */
  "guardian_stopped",
  /** The guest was ended because the host was shut down. */
  "host_shutdown",
  "host_rebooted",
  /** The node had lost contact with the cluster, and the VM may run on another one. */
  "fenced",
  /** The program ran in the guest of another VM, which has ended or moved. See `inner-vm.ts`. */
  "outer_vm_left",
  "start_failed",
] as const;
export type VmExitCause = (typeof vmExitCauses)[number];

export interface VmExit {
  readonly cause: VmExitCause;
  /** The exit code and the signal are those of a container image's program, never those of the hypervisor. */
  readonly exitCode: number | undefined;
  readonly signal: string | undefined;
  readonly timeMs: number;
  /** Description of the exit, followed by the end of the hypervisor's stderr. At most 4 KiB. */
  readonly detail: string;
  /** The node has ended the guest on request, for example for a restart or a drain. */
  readonly requested?: boolean | undefined;
  /** It has ended cleanly after a fair run, as a worker with a limit of jobs does, and starts again at once. */
  readonly routine?: boolean | undefined;
  /** With `liveness_failed`, the check has failed since then. */
  readonly hangTimeMs?: number | undefined;
}

/** Maximum number of characters in `VmExit.detail`. */
export const MAXIMUM_EXIT_DETAIL_LENGTH = 4096;

export interface ExitMeaning {
  /** Machine-readable reason of the following state. */
  readonly reason: string;
  readonly message: string;
  /** Undefined: this is not an error. */
  readonly errorCode: ErrorCode | undefined;
}

export const exitMeanings: Readonly<Record<VmExitCause, ExitMeaning>> = {
  shutdown: { reason: "guest_shutdown", message: "the guest shut down", errorCode: undefined },
  completed: { reason: "program_completed", message: "the program has completed", errorCode: undefined },
  program_failed: { reason: "program_failed", message: "the program failed", errorCode: "GUEST_PROGRAM_FAILED" },
  out_of_memory: {
    reason: "out_of_memory",
    message: "the program was killed because the guest ran out of memory",
    errorCode: "GUEST_OUT_OF_MEMORY",
  },
  reboot: { reason: "guest_rebooted", message: "the guest rebooted", errorCode: undefined },
  reboot_loop: {
    reason: "reboot_loop",
    message: "the guest keeps rebooting; its log may show why",
    errorCode: "GUEST_REBOOT_LOOP",
  },
  panic: { reason: "guest_panicked", message: "the guest's kernel panicked", errorCode: "GUEST_PANICKED" },
  boot_panic: {
    reason: "guest_panicked",
    message: "the guest's kernel panicked while it booted",
    errorCode: "GUEST_NOT_BOOTABLE",
  },
  no_bootable_device: {
    reason: "no_bootable_device",
    message: "the guest found no device to boot from",
    errorCode: "GUEST_NOT_BOOTABLE",
  },
  crash: { reason: "hypervisor_crashed", message: "the hypervisor crashed", errorCode: "HYPERVISOR_FAILED" },
  killed: { reason: "hypervisor_killed", message: "the hypervisor was killed", errorCode: "HYPERVISOR_FAILED" },
  host_out_of_memory: {
    reason: "host_out_of_memory",
    message: "the host's kernel killed the guest for lack of memory",
    errorCode: "RESOURCES_EXHAUSTED",
  },
  watchdog: {
    reason: "watchdog_expired",
    message: "the guest hung, and its watchdog expired",
    errorCode: "GUEST_PANICKED",
  },
  boot_timeout: {
    reason: "boot_timeout",
    message: "the guest was not ready in time",
    errorCode: "GUEST_BOOT_TIMEOUT",
  },
  liveness_failed: {
    reason: "liveness_failed",
    message: "the guest failed its liveness check",
    errorCode: "GUEST_HUNG",
  },
  guardian_lost: {
    reason: "guardian_lost",
    message: "the guest ended together with the node's guardian",
    errorCode: "GUARDIAN_UNAVAILABLE",
  },
  guardian_stopped: { reason: "guardian_stopped", message: "the node's guardian was stopped", errorCode: undefined },
  host_shutdown: { reason: "host_shutdown", message: "the host was shut down", errorCode: undefined },
  host_rebooted: { reason: "host_rebooted", message: "the host rebooted", errorCode: undefined },
  fenced: {
    reason: "fenced",
    message: "the node had lost the cluster and ended the guest, which may run elsewhere",
    errorCode: undefined,
  },
  outer_vm_left: {
    reason: "outer_vm_left",
    message: "the VM in which the program ran has stopped, restarted or moved",
    errorCode: undefined,
  },
  start_failed: { reason: "start_failed", message: "the guest could not be started", errorCode: "HYPERVISOR_FAILED" },
};

/** The guest ended as intended: it powered itself off, or its program has completed. */
export function isCleanExit({ cause }: Pick<VmExit, "cause">): boolean {
  return cause === "shutdown" || cause === "completed";
}

/** An operator shut the guest down together with its host or its guardian. Nothing has failed. */
export function isPlannedExit({ cause }: Pick<VmExit, "cause">): boolean {
  return cause === "host_shutdown" || cause === "guardian_stopped";
}

/** The guest has ended with its machine, and nobody has shut that down. */
export function isEndOfMachine({ cause }: VmExit): boolean {
  return cause === "host_rebooted" || cause === "guardian_lost";
}

/** These say nothing against a guest's image or settings. A start that fails for a lasting reason misses a deadline. */
const blamelessCauses: ReadonlySet<VmExitCause> = new Set([
  "reboot",
  "killed",
  "host_out_of_memory",
  "guardian_lost",
  "guardian_stopped",
  "host_shutdown",
  "host_rebooted",
  "fenced",
  "outer_vm_left",
  "start_failed",
]);

/** A clean exit counts too, unless it is routine, because a guest that should serve must not end soon after its start. */
export function isFaultOfGuest({ cause, requested, routine }: VmExit): boolean {
  return requested !== true && routine !== true && !blamelessCauses.has(cause);
}

/** Returns a sentence without its final period. */
export function adviceOnMemory(memoryBytes: number): string {
  const size = formatSize(2 * memoryBytes);
  return `To give it more, write memory = "${size}" in its file, or update it with --memory ${size}`;
}

/** Number of characters that a message quotes from the last output of a guest or its hypervisor. */
const MAXIMUM_QUOTE_LENGTH = 500;
const CAUSES_WITH_DETAILS = new Set([
  "program_failed",
  "out_of_memory",
  "panic",
  "boot_panic",
  "no_bootable_device",
  "start_failed",
  "boot_timeout",
  "liveness_failed",
  "crash",
]);

export function describeExit(exit: VmExit): string {
  const [firstLine = ""] = exit.detail.split("\n", 1);
  const saysMore = CAUSES_WITH_DETAILS.has(exit.cause);
  // The detail of a panic begins like the message.
  const news = firstLine.replace(new RegExp(`^${exitMeanings.panic.message}(?:: )?`), "");
  const detail = saysMore && news !== "" ? ` (${news.slice(0, MAXIMUM_QUOTE_LENGTH)})` : "";
  return `${exitMeanings[exit.cause].message}${detail}`;
}
