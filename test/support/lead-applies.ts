/** The leader's loop of applies for an API without nodes. Nothing runs there, so every part counts as good. */
import { randomUUID } from "node:crypto";
import { applyPortsOf } from "#api/handlers/apply-handler.ts";
import type { ServerPorts } from "#api/ports.ts";
import { createApplyReconciler } from "#control/apply/run/apply-reconciler.ts";
import { createApplyRequests } from "#control/apply/run/apply-requests.ts";
import type { JournalOptions } from "#control/apply/run/journal.ts";
import type { Judge } from "#control/apply/run/judge-objects.ts";
import { createControlLoop } from "#control/loop/control-loop.ts";
import { APPLIES } from "#store/records/apply-record.ts";
import type { QuotaGate } from "#store/writes/quota-gate.ts";

export type LeadingApplies = ReturnType<typeof leadApplies>;

const judge: Judge = () => ({
  verdictOf: () => ({ kind: "good", message: "" }),
  whyNotReached: () => undefined,
  whyVmMustStay: () => undefined,
});

/** Of two servers with one store, the first that sees an apply leads. Other tests see no loop and no key of it. */
export function leadApplies(parts: Omit<JournalOptions, "newId"> & { readonly withinQuota: QuotaGate }) {
  const { store, cache } = parts;
  const options = { ...parts, newId: randomUUID, judge };
  const stopping = new AbortController();
  const { signal } = stopping;
  let leading: Promise<void> | undefined;

  async function lead(ports: ServerPorts, checks: NonNullable<JournalOptions["checks"]>): Promise<void> {
    for await (const { objectIds } of cache.subscribe(signal)) if (objectIds.has(APPLIES)) break;
    if (signal.aborted) return;
    const key = "/test/leader";
    const compare = [{ kind: "modRevision", key, equals: 0n }] as const;
    const { succeeded, revision } = await store.transact({
      compare,
      success: [{ kind: "put", key, value: new Uint8Array() }],
    });
    if (!succeeded) return;
    const { reconciler, connect } = createApplyReconciler({ ...options, checks, expiry: () => Infinity });
    connect(applyPortsOf(ports));
    const loop = createControlLoop({ ...parts, reconcilers: [reconciler] });
    await loop.act({ nodeId: "node-1", instanceId: "", key, createRevision: revision, signal });
  }

  return {
    requests: createApplyRequests(options),
    start: (...given: Parameters<typeof lead>): void => void (leading = lead(...given)),
    async stop(): Promise<void> {
      stopping.abort();
      await leading;
    },
  };
}
