/**
 * Decides whether new guests get KVM. No failed test is final: the host may be busy, the kernel may load its module
 * later, or an operator may repair it. So a node without KVM tests it again until it works.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";
import type { KvmVerdict } from "./accelerator-probe.ts";

export interface AcceleratorChoice {
  readonly accelerator: "kvm" | "tcg";
  readonly acceleratorReason: string;
  /** Undefined: not tested. */
  readonly kvmUsable: boolean | undefined;
  /** The host could have KVM, but guests are emulated. */
  readonly lacksKvm: boolean;
}

export interface AcceleratorOptions {
  readonly configured: "auto" | "kvm" | "tcg";
  readonly probe: (timeoutMs: number) => Promise<KvmVerdict>;
  /** The processor can run guests, even if the kernel does not offer that yet. */
  readonly hasVirtualization: boolean;
  /** Modules and devices may still appear. */
  readonly isHostBooting: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

const FIRST_TIMEOUT_MS = 5_000;
/** This limit applies in the background, and after a timeout: a busy host would miss the short one again and again. */
const LATER_TIMEOUT_MS = 30_000;
/** VMs start with the node, and would be emulated until their next boot. So the node rather starts this much later. */
const PATIENCE_MS = 20_000;
const RETRY = { initialMs: 1_000, maximumMs: 60_000 };
const HOPELESS_RETRY_MS = 600_000;

/** @throws BlixardError CONFIG_INVALID if `kvm` is configured but not usable */
export async function chooseAccelerator(options: AcceleratorOptions): Promise<AcceleratorChoice> {
  const { configured, probe, isHostBooting, clock } = options;
  if (configured === "tcg") {
    const acceleratorReason = "configured; KVM was not tried";
    return { accelerator: "tcg", acceleratorReason, kvmUsable: undefined, lacksKvm: false };
  }
  const endMs = clock.monotonicMs() + PATIENCE_MS;
  const mayPass = (verdict: KvmVerdict): boolean =>
    (isHostBooting && verdict.problem !== "broken" && choiceOf(verdict, options).lacksKvm) ||
    (configured === "kvm" && verdict.problem === "no_answer");
  let verdict = await probe(FIRST_TIMEOUT_MS);
  while (mayPass(verdict) && clock.monotonicMs() < endMs) {
    await pause(clock, RETRY.initialMs);
    verdict = await probe(verdict.problem === "no_answer" ? LATER_TIMEOUT_MS : FIRST_TIMEOUT_MS);
  }
  if (configured === "kvm" && !verdict.usable) {
    const message = `runtime.accelerator is "kvm", which is not usable here: ${verdict.reason}`;
    // A service manager does not restart a node whose configuration is invalid.
    throw new BlixardError(verdict.problem === "no_answer" ? "HYPERVISOR_UNRESPONSIVE" : "CONFIG_INVALID", message, {
      hint: 'Set runtime.accelerator to "auto" to run guests without KVM until it is usable.',
    });
  }
  const choice = choiceOf(verdict, options);
  announce(choice, options.logger);
  return choice;
}

/** Yields each change, until KVM works or the signal is aborted. */
export async function* retryKvm(
  options: AcceleratorOptions,
  first: AcceleratorChoice,
  signal: AbortSignal,
): AsyncGenerator<AcceleratorChoice> {
  for (let failures = 0, last = first; last.kvmUsable === false; failures++) {
    if (!(await pause(options.clock, last.lacksKvm ? backoffMs(failures, RETRY) : HOPELESS_RETRY_MS, signal))) return;
    const next = choiceOf(await options.probe(LATER_TIMEOUT_MS), options);
    if (signal.aborted) return;
    if (next.acceleratorReason === last.acceleratorReason) continue;
    if (next.kvmUsable === true) options.logger.info("KVM works now; guests get it when they boot");
    announce(next, options.logger);
    yield next;
    last = next;
  }
}

function choiceOf(
  { usable, reason, problem }: KvmVerdict,
  { hasVirtualization }: AcceleratorOptions,
): AcceleratorChoice {
  const isHopeless = problem === "emulated" || (problem === "missing" && !hasVirtualization);
  const lacksKvm = !usable && !isHopeless;
  return { accelerator: usable ? "kvm" : "tcg", acceleratorReason: reason, kvmUsable: usable, lacksKvm };
}

function announce({ lacksKvm, acceleratorReason }: AcceleratorChoice, logger: Logger): void {
  if (!lacksKvm) return;
  logger.warn("this host could have KVM, but guests are emulated and much slower; the node keeps trying", {
    "blixard.runtime.accelerator_reason": acceleratorReason,
  });
}
