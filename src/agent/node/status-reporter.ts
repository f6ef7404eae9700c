/**
 * Sends statuses to the control plane without delaying operations on guests. Only the newest status of each VM waits,
 * because only the latest state matters. Reports that could not be stored are repeated in order, until they succeed or
 * the VM is forgotten. The queue has at most one entry per VM.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { succeeds, unlessAborted } from "#base/waiting.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { StatusReport } from "../control-plane.ts";

export interface StatusReporter {
  /** `context`: the span that the report belongs to. */
  report(status: VmStatus, context: TraceContext | undefined): void;
  /** Stops reporting this VM. */
  forget(vmId: string): void;
  /** Resolves when everything is stored, or when `signal` is aborted. */
  flush(signal: AbortSignal): Promise<void>;
  stop(): Promise<void>;
}

export interface StatusReporterOptions {
  readonly reportStatus: (report: StatusReport, signal: AbortSignal) => Promise<void>;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

interface Pending extends StatusReport {
  readonly context: TraceContext | undefined;
}

const RETRY = { initialMs: 200, maximumMs: 5000 };
const MAXIMUM_CONCURRENCY = 8;

export function createStatusReporter(options: StatusReporterOptions): StatusReporter {
  const { clock, telemetry } = options;
  const pending = new Map<string, Pending>();
  const underWay = new Map<string, Promise<void>>();
  const wake = createWakeSignal(clock);
  const stopped = new AbortController();
  let idle: PromiseWithResolvers<void> | undefined;
  let sequence = 0;
  /** Holds the error for which reports were put back, until one is stored or none is left. */
  let failure: { readonly error: unknown } | undefined;
  const warning = "the control plane does not accept status reports; they stay queued";
  const loop = telemetry.tasks.repeat(
    { name: "status_reports", warning, clock, backoff: RETRY, signal: stopped.signal },
    async (_, onProgress) => {
      while (!stopped.signal.aborted) {
        sendWaiting();
        if (pending.size === 0 && underWay.size === 0) endFlushes();
        await wake.wait(stopped.signal);
        if (pending.size === 0 && underWay.size === 0) failure = undefined;
        if (failure !== undefined) throw failure.error;
        onProgress();
      }
      return "done";
    },
  );
  loop.start();

  function sendWaiting(): void {
    for (const [vmId, entry] of pending) {
      if (underWay.size >= MAXIMUM_CONCURRENCY) return;
      if (underWay.has(vmId)) continue;
      pending.delete(vmId);
      underWay.set(
        vmId,
        send(vmId, entry).finally(() => {
          underWay.delete(vmId);
          wake.wake();
        }),
      );
    }
  }

  async function send(vmId: string, entry: Pending): Promise<void> {
    try {
      await telemetry.tracing.run(entry.context, () => options.reportStatus(entry, stopped.signal));
      failure = undefined;
    } catch (error) {
      if (stopped.signal.aborted) return;
      if (!isTransient(error)) {
        telemetry.logger.warn("a status report was refused and dropped", { "blixard.vm.id": vmId }, error);
        return;
      }
      failure = { error };
      // A newer status may have arrived meanwhile.
      if (!pending.has(vmId)) pending.set(vmId, entry);
    }
  }

  function endFlushes(): void {
    idle?.resolve();
    idle = undefined;
  }

  return {
    report(status, context) {
      pending.set(status.vmId, { status, sequence: ++sequence, context });
      wake.wake();
    },
    forget(vmId) {
      pending.delete(vmId);
    },
    async flush(signal) {
      if (pending.size === 0 && underWay.size === 0) return;
      idle ??= Promise.withResolvers();
      wake.wake();
      await succeeds(unlessAborted(idle.promise, signal));
    },
    async stop() {
      stopped.abort();
      await loop.stop();
      await Promise.allSettled(underWay.values());
      endFlushes();
    },
  };
}

/** The control plane was not reached, or its answer was lost. */
function isTransient(error: unknown): boolean {
  if (!(error instanceof BlixardError)) return true;
  return error.fault !== "user" && error.code !== "STORE_CORRUPT";
}
