/** Keeps an inlet for the calls of each VM of the node. */
import { createShares } from "#base/shares.ts";
import type { CallTelemetry, EdgeSpan, GuestSource } from "../../guest-port.ts";
import { type CallEnvironment, type MachinePipeline, openCallInlet, type OpenCallInlet } from "./call-inlet.ts";

export interface CallInlets extends CallTelemetry {
  /** Call it once for each machine, and `close` when that has ended or left. */
  open(source: GuestSource, pipeline: MachinePipeline): Pick<OpenCallInlet, "noteReported"> & { close(): void };
  announceEdgeSpans(vmId: string, spans: readonly EdgeSpan[]): void;
}

export const callSeriesLimits = { ofNode: 20_000, ofProject: 10_000 } as const;
const SCOPE_NAME = "blixard.calls";
/** A job's last calls are still on their way when its machine ends, and a kept request may wait for its caller. */
const LINGER_MS = 60_000;

export function createCallInlets(options: Omit<CallEnvironment, "shares">): CallInlets {
  const { clock, tasks } = options;
  const shares = createShares(callSeriesLimits.ofNode, callSeriesLimits.ofProject);
  const environment = { ...options, shares, scope: { ...options.scope, name: SCOPE_NAME } };
  const inlets = new Map<string, OpenCallInlet>();
  const listeners = new Set<Parameters<CallTelemetry["onEdgeSpans"]>[0]>();

  function end(vmId: string): void {
    inlets.get(vmId)?.end();
    inlets.delete(vmId);
  }

  return {
    open(source, pipeline) {
      const { vmId } = source;
      const inlet = openCallInlet(environment, source, pipeline);
      end(vmId);
      inlets.set(vmId, inlet);
      const endUnlessReplaced = (): void => (inlets.get(vmId) === inlet ? end(vmId) : undefined);
      return {
        noteReported: (signal, request) => inlet.noteReported(signal, request),
        close() {
          // Without a listener, the node has no reader, so nothing more can arrive.
          if (listeners.size === 0) endUnlessReplaced();
          else tasks.run({ name: "calls", vmId }, () => clock.delay(LINGER_MS).then(endUnlessReplaced));
        },
      };
    },
    inletOf: (vmId) => inlets.get(vmId),
    onEdgeSpans(listener) {
      listeners.add(listener);
      return { [Symbol.dispose]: () => void listeners.delete(listener) };
    },
    announceEdgeSpans(vmId, spans) {
      for (const listener of listeners) listener(vmId, spans);
    },
  };
}
