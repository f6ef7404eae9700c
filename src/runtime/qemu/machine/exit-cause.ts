/**
 * Determines why a guest ended, from QEMU's last events and the guest's last output. The guardian keeps both, so the
 * result does not depend on a running daemon. Pure.
 *
 * A reboot ends QEMU, and the node starts the guest again. QEMU could reset the machine in place, but then a kernel
 * that panics early would loop unnoticed.
 *
 * A container's exit code comes through the agent's port. The serial console also has the program's output, which could
 * look like a report or push it out of the kept lines.
 */
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import type { ExitReason, GuestExit, MemoryKill } from "#guardian/protocol.ts";
import { adviceOnMemory, type VmExit, MAXIMUM_EXIT_DETAIL_LENGTH } from "#model/vm/vm-exit.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { findProgramExit } from "./program-exit.ts";

type Verdict = Pick<VmExit, "cause" | "detail"> & Partial<Pick<VmExit, "exitCode" | "signal">>;

const qmpEvent = z.object({ event: z.string(), data: z.optional(z.object({ reason: z.optional(z.string()) })) });

const MAXIMUM_QUOTE_LENGTH = 200;
const MAXIMUM_REASON_LENGTH = 400;

export function planVmExit(
  exit: GuestExit,
  { readyPort, memoryBytes }: Partial<Pick<InstanceNote, "readyPort" | "memoryBytes">> = {},
): VmExit {
  const { cause, detail, exitCode, signal } =
    exit.reason === "" ? judgeOwnEnd(exit) : judgeGivenReason(exit.reason, exit, readyPort);
  const output = exit.stderrTail.replaceAll(LOG_WARNING, "").trim();
  // Most readers only get the first line.
  const reason = cause === "crash" || cause === "start_failed" ? findQemuReason(output) : "";
  const advice = cause === "out_of_memory" && memoryBytes !== undefined ? `. ${adviceOnMemory(memoryBytes)}` : "";
  const first = [detail, reason].filter((part) => part !== "").join(": ") + advice;
  const rest = output === reason ? "" : output.slice(first.length + 1 - MAXIMUM_EXIT_DETAIL_LENGTH);
  return { cause, exitCode, signal, timeMs: exit.timeMs, detail: `${first}\n${rest}`.trim() };
}

/** QEMU says this at each renewal of an activity log, which it takes for a backup. The tail may begin in such a line. */
const LOG_WARNING = /^.*(?:doesn't provide information about the block size|the backup may be unusable).*\n?/gm;

/** The line of QEMU's output that says why it gave up. Warnings may precede it, and hints or registers follow it. */
function findQemuReason(output: string): string {
  const lines = output.split("\n").filter((line) => !/warning:|terminating on signal/.test(line));
  const reason = lines.find((line) => line.startsWith("KVM")) ?? lines.findLast((line) => line.startsWith("qemu"));
  return (reason ?? lines.at(-1) ?? "").slice(0, MAXIMUM_REASON_LENGTH);
}

const reasons: Readonly<Record<Exclude<ExitReason, "">, Verdict>> = {
  forced: { cause: "killed", detail: "it was ended by force" },
  secrets_refused: { cause: "start_failed", detail: "the guest could not take its secrets; its log says why" },
  boot_timeout: { cause: "boot_timeout", detail: "its agent did not report" },
  liveness_failed: { cause: "liveness_failed", detail: "" },
  not_bootable: {
    cause: "no_bootable_device",
    detail: "no bootable device: the disk has nothing that a BIOS can start (images for UEFI alone do not boot here)",
  },
  start_failed: { cause: "start_failed", detail: "" },
  fenced: { cause: "fenced", detail: "the node had lost contact with the cluster, and the VM may run on another node" },
  cannot_continue: { cause: "crash", detail: "QEMU halted the guest, and cannot continue it" },
  guardian_stopped: { cause: "guardian_stopped", detail: "" },
  host_shutdown: { cause: "host_shutdown", detail: "" },
  guardian_lost: { cause: "guardian_lost", detail: "the guardian died, and its guests with it" },
  host_rebooted: { cause: "host_rebooted", detail: "the host was restarted" },
};

function judgeGivenReason(reason: Exclude<ExitReason, "">, exit: GuestExit, readyPort: number | undefined): Verdict {
  const verdict = reasons[reason];
  if (reason === "guardian_stopped" || reason === "host_shutdown") {
    const hasPoweredOff = judgeOwnEnd(exit).cause !== "killed";
    return { ...verdict, detail: hasPoweredOff ? "the guest powered off" : "the guest was ended without a power-off" };
  }
  if (reason !== "boot_timeout") return verdict;
  const missing = readyPort === undefined ? verdict.detail : `port ${readyPort} accepted no connection`;
  const panic = findPanic(exit);
  return { ...verdict, detail: panic === undefined ? missing : `${missing}; ${panic.detail}` };
}

const memoryKills: Readonly<Record<MemoryKill, string>> = {
  own_limit: "the hypervisor needed more than the guest's memory and its own allowance",
  host: "the guests of this node together needed more memory than it has",
};

/** The guest ended by itself, or another program ended it. */
function judgeOwnEnd(exit: GuestExit): Verdict {
  if (exit.memoryKill !== undefined) return { cause: "host_out_of_memory", detail: memoryKills[exit.memoryKill] };
  const program = findProgramExit(exit.channelTails["agent"] ?? "");
  if (program !== undefined) return program;
  // The first line may be truncated.
  const events = (exit.channelTails["qmp"] ?? "").split("\n").flatMap((line) => matchJson(qmpEvent, line) ?? []);
  const unexplained: Verdict = { cause: "panic", detail: "the guest's kernel panicked" };
  if (events.some(({ event }) => event === "GUEST_PANICKED")) return findPanic(exit) ?? unexplained;
  // After a panic, the guest does not feed its watchdog either.
  if (events.some(({ event }) => event === "WATCHDOG")) return findPanic(exit) ?? { cause: "watchdog", detail: "" };
  switch (events.findLast(({ event }) => event === "SHUTDOWN")?.data?.reason) {
    case "guest-shutdown":
      return { cause: "shutdown", detail: "" };
    case "guest-panic":
      return findPanic(exit) ?? unexplained;
    case "guest-reset":
      return judgeReset(exit);
    case "host-signal":
    case "host-qmp-quit":
    case "host-qmp-system-reset":
      return { cause: "killed", detail: "the hypervisor was ended from outside" };
    default:
      return judgeStatus(exit);
  }
}

/**
 * A kernel resets the machine to reboot, but also after a panic, and the firmware does so if there is nothing to boot.
 * Only the console output distinguishes these cases.
 */
function judgeReset(exit: GuestExit): Verdict {
  const panic = findPanic(exit);
  if (panic !== undefined) return panic;
  if (/^No bootable device\./m.test(lastOutput(exit))) {
    return {
      cause: "no_bootable_device",
      detail: "no bootable device: the firmware found nothing to boot on the disk",
    };
  }
  return { cause: "reboot", detail: "" };
}

const PANIC = /Kernel panic - not syncing: ([^\r\n]*)/g;
// The guest's kernel could not start any program: there is no root file system or no init, or a parameter is invalid.
const BEFORE_INIT = /PID: 1 Comm: swapper\/|Too many boot (?:init|env) vars/;

/** The panic at the end of the console output, unless the kernel continued to a normal reboot. */
function findPanic(exit: GuestExit): Verdict | undefined {
  const output = lastOutput(exit);
  const panic = [...output.matchAll(PANIC)].at(-1);
  if (panic === undefined) return undefined;
  const sincePanic = output.slice(panic.index);
  if (/reboot: (?:Restarting system|Power down)/.test(sincePanic)) return undefined;
  return {
    cause: BEFORE_INIT.test(sincePanic) ? "boot_panic" : "panic",
    detail: `the guest's kernel panicked: ${quote(panic[1] ?? "")}`,
  };
}

function lastOutput(exit: GuestExit): string {
  return exit.channelTails["serial"] ?? "";
}

/** Untrusted output of the guest. */
function quote(text: string): string {
  return text
    .replace(/[^\x20-\x7e]/g, "")
    .trim()
    .slice(0, MAXIMUM_QUOTE_LENGTH);
}

function judgeStatus({ code, signal }: GuestExit): Verdict {
  if (signal === "SIGKILL") {
    return {
      cause: "killed",
      detail: "the hypervisor was killed from outside with SIGKILL, perhaps for lack of memory",
    };
  }
  if (signal === "SIGTERM" || signal === "SIGINT")
    return { cause: "killed", detail: `the hypervisor was ended with ${signal}` };
  if (signal !== undefined) return { cause: "crash", detail: `the hypervisor crashed with ${signal}` };
  if (code === 0) return { cause: "shutdown", detail: "" };
  return { cause: "crash", detail: `the hypervisor ended with exit code ${code}` };
}

/** Warnings for users about the network, the processor or the clock of a running guest. Other lines are about QEMU itself. */
export function findComplaints(stderr: string): readonly string[] {
  return stderr
    .split("\n")
    .filter((line) => /slirp|support requested feature|TSC frequency mismatch/i.test(line))
    .map((line) => `QEMU reports: ${quote(line.replace(/^qemu\S*: (?:warning: )?/, ""))}`);
}
