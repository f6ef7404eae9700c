/** The leases of a simulated host. Only the packets between guardians are simulated. */
import type { Clock } from "#base/clock.ts";
import { NOT_NEEDED } from "#base/waiting.ts";
import { createFence, type Fence } from "#guardian/fence.ts";
import { createWitnessRecord, type WitnessRecord } from "#guardian/witness-record.ts";
import { firstLeaseOf, type NodeLease, WITNESS_INTERVAL_MS } from "#model/cluster/guest-lease.ts";
import { guestRuleOf } from "#model/cluster/guest-rule.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import type { LaunchRequest } from "../runtime.ts";
import type { SimulatedHostOptions } from "./simulated-host.ts";

export interface SimulatedGuardian {
  readonly fence: Fence;
  firstLeaseOf(request: LaunchRequest): "none" | "node";
  setLease(lease: NodeLease): void;
  askWitnesses(): void;
  /** Returns whether the other guardian gets an answer. */
  answer(nodeId: string): boolean;
  silenceMsOf(nodeId: string, refuses: boolean): number;
  stop(): void;
}

/** @param isWanted says whether a guest depends on the lease */
export function startSimulatedGuardian(options: SimulatedHostOptions, isWanted: () => boolean): SimulatedGuardian {
  const { clock, readUptimeMs = () => clock.monotonicMs() } = options;
  const fence = createFence({ clock, readUptimeMs, pollMs: Infinity });
  let record: WitnessRecord | undefined;
  let lease: NodeLease | undefined;
  let asking: AbortController | undefined;

  function askAll(): void {
    if (lease === undefined || !isWanted() || fence.hasEnded()) return;
    for (const witness of lease.witnesses) {
      const host = options.reach?.(parseServerAddress(witness)?.host ?? "");
      if (host?.answerGuardian(lease.nodeId) === true) fence.confirm(witness, readUptimeMs());
    }
  }

  return {
    fence,
    firstLeaseOf: ({ spec, owner }) => firstLeaseOf(guestRuleOf(spec, owner)),
    setLease(next) {
      lease = next;
      fence.setNodeLease(lease);
      if (lease.bind !== undefined) record ??= createWitnessRecord(readUptimeMs);
      if (lease.witnesses.length > 0 && asking === undefined && options.reach !== undefined)
        repeat(clock, (asking = new AbortController()).signal, askAll);
    },
    askWitnesses: askAll,
    answer: (nodeId) => record?.admit(nodeId) === true,
    silenceMsOf: (nodeId, refuses) => record?.silenceMsOf(nodeId, refuses) ?? 0,
    stop() {
      asking?.abort(NOT_NEEDED);
      fence.setNodeLease({ deadlineMs: undefined, witnesses: [] });
    },
  };
}

function repeat(clock: Clock, signal: AbortSignal, work: () => void): void {
  function onDue(): void {
    work();
    repeat(clock, signal, work);
  }
  clock.delay(WITNESS_INTERVAL_MS, signal).then(onDue, () => undefined);
}
