/**
 * The frequency of the host's time stamp counter (TSC), which emulated guests need.
 *
 * With KVM, a guest reads its frequency from kvm-clock, and keeps it on other hosts. In an emulated microvm, the kernel
 * has no reliable timer to measure the TSC and sometimes hangs. With `tsc_early_khz=`, it does not.
 * Only the host's kernel log contains the frequency, and it may be unreadable or
 * incomplete.
 *
 * Without KVM, the kernel also measures the timer of its processor, in steps of 4 ms. If the host is busy and QEMU has to
 * wait for 100 ms during the first one, the kernel turns this timer off, and a microvm has no other. On a q35, the kernel
 * corrects the measurement with the ACPI timer.
 */
import { closeSync, constants, openSync, readSync } from "node:fs";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import type { Accelerator } from "#model/vm/vm.ts";

export interface MachineTypeInput {
  readonly configured: "auto" | "q35" | "microvm";
  readonly accelerator: Accelerator;
  /** Undefined if it is unknown. */
  readonly tscKhz: number | undefined;
}

export interface MachineTypeChoice {
  readonly machineType: "q35" | "microvm";
  /** The guest gets this as `tsc_early_khz=`. Always set for an emulated microvm, and never with KVM. */
  readonly tscKhz: number | undefined;
}

/** Maximum length of a record. */
const RECORD_BYTES = 8192;
const MAXIMUM_RECORDS = 20_000;
const MINIMUM_KHZ = 100_000;
const MAXIMUM_KHZ = 20_000_000;

/** @throws BlixardError CONFIG_INVALID if an emulated microvm is configured and the frequency is unknown */
export function planMachineType({ configured, accelerator, tscKhz }: MachineTypeInput): MachineTypeChoice {
  if (accelerator === "kvm") return { machineType: configured === "auto" ? "microvm" : configured, tscKhz: undefined };
  if (configured !== "microvm") return { machineType: "q35", tscKhz };
  if (tscKhz !== undefined) return { machineType: "microvm", tscKhz };
  throw new BlixardError(
    "CONFIG_INVALID",
    'runtime.machine is "microvm", whose guests hang at random without KVM unless the host\'s TSC frequency is known, and it is not',
    {
      hint: 'Set runtime.machine to "auto" or "q35", or let the node read the kernel log (sysctl kernel.dmesg_restrict=0; for the systemd unit, see docs/how-to/install.md).',
    },
  );
}

/**
 * Checks an emulated VM that asks for microvm, whatever the node's own choice is.
 * @param commandLine of the guest's kernel, which may contain the frequency already
 * @throws BlixardError HYPERVISOR_FAILED if the guest could hang
 */
export function requireTscFrequency(tscKhz: number | undefined, commandLine: string): void {
  if (tscKhz !== undefined || /(?:^|\s)tsc_early_khz=/.test(commandLine)) return;
  throw new BlixardError(
    "HYPERVISOR_FAILED",
    "guests on a microvm hang at random on this node, because it has no KVM and its TSC frequency is unknown",
    {
      hint: "Create the VM with `--machine q35`, or let the node read the kernel log (sysctl kernel.dmesg_restrict=0; for the systemd unit, see docs/how-to/install.md).",
    },
  );
}

/**
 * Undefined if the kernel log is unreadable or does not contain it. Reads at most 20,000 records, without
 * waiting.
 */
export function readHostTscKhz(kernelLogPath = "/dev/kmsg"): number | undefined {
  const descriptor = unlessThrown(() => openSync(kernelLogPath, constants.O_RDONLY | constants.O_NONBLOCK));
  if (descriptor === undefined) return undefined;
  try {
    return parseTscKhz(readRecords(descriptor));
  } finally {
    closeSync(descriptor);
  }
}

/**
 * Parses messages of the kernel log in order. The refined value is better than the early calibration, and the frequency
 * of the TSC better than that of the processor. A TSC that the kernel considers unstable has none.
 */
export function parseTscKhz(messages: Iterable<string>): number | undefined {
  let processor: number | undefined;
  let counter: number | undefined;
  let refined: number | undefined;
  for (const message of messages) {
    if (message.startsWith("tsc: Marking TSC unstable")) return undefined;
    processor ??= matchKhz(message, /^tsc: Detected (\d+)\.(\d{3}) MHz processor$/);
    counter ??= matchKhz(message, /^tsc: Detected (\d+)\.(\d{3}) MHz TSC$/);
    refined = matchKhz(message, /^tsc: Refined TSC clocksource calibration: (\d+)\.(\d{3}) MHz$/) ?? refined;
  }
  return refined ?? counter ?? processor;
}

function matchKhz(message: string, pattern: RegExp): number | undefined {
  const match = pattern.exec(message);
  if (match === null) return undefined;
  const khz = Number(match[1]) * 1000 + Number(match[2]);
  return khz >= MINIMUM_KHZ && khz <= MAXIMUM_KHZ ? khz : undefined;
}

/** Messages of the kernel. Each read returns one record, `priority,sequence,time,flags;text`, followed by details. */
function* readRecords(descriptor: number): Generator<string> {
  const buffer = Buffer.alloc(RECORD_BYTES);
  for (let index = 0; index < MAXIMUM_RECORDS; index++) {
    const bytes = readRecord(descriptor, buffer);
    if (bytes === undefined) continue;
    if (bytes === 0) return;
    const match = /^(\d+),[^;]*;(.*)/.exec(buffer.toString("utf8", 0, bytes));
    // Higher priorities contain a facility, so another program wrote the message.
    if (match?.[2] !== undefined && Number(match[1]) < 8) yield match[2];
  }
}

/** Number of bytes. 0 at the end, undefined if the next record was overwritten. */
function readRecord(descriptor: number, buffer: Buffer): number | undefined {
  try {
    return readSync(descriptor, buffer);
  } catch (error) {
    return systemCodeOf(error) === "EPIPE" ? undefined : 0;
  }
}
