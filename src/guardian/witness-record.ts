/** What a witness remembers of the nodes that ask it for their leases. Simulated hosts use it too. */
import { WITNESS_SILENCE_MS } from "#model/cluster/guest-lease.ts";

export interface WitnessRecord {
  /** Returns whether the node may get an answer, and records that. */
  admit(nodeId: string): boolean;
  /**
   * Returns for how long the node has had no answer.
   * @param refuses it gets none in the next seconds either
   */
  silenceMsOf(nodeId: string, refuses: boolean): number;
  /** The lease of another node may depend on this witness. */
  isNeeded(): boolean;
}

/** Further nodes get no answer, because forgetting one too early would be unsafe. */
const MAXIMUM_NODES = 10_000;
/** The daemon repeats a refusal for as long as it is meant. */
const REFUSAL_MS = 2_000;

/** Create it when the witness has its port. Until then, another guardian may have answered there. */
export function createWitnessRecord(readUptimeMs: () => number): WitnessRecord {
  const startMs = readUptimeMs();
  /** In both, the oldest time comes first. */
  const answered = new Map<string, number>();
  const refused = new Map<string, number>();

  function forgetOld(): number {
    const nowMs = readUptimeMs();
    forgetUntil(answered, nowMs - WITNESS_SILENCE_MS);
    forgetUntil(refused, nowMs - REFUSAL_MS);
    return nowMs;
  }

  return {
    admit(nodeId) {
      const nowMs = forgetOld();
      if (refused.has(nodeId) || (!answered.delete(nodeId) && answered.size >= MAXIMUM_NODES)) return false;
      answered.set(nodeId, nowMs);
      return true;
    },
    silenceMsOf(nodeId, refuses) {
      const nowMs = forgetOld();
      refused.delete(nodeId);
      if (refuses) refused.set(nodeId, nowMs);
      return nowMs - (answered.get(nodeId) ?? startMs);
    },
    isNeeded() {
      forgetOld();
      return answered.size > 0;
    },
  };
}

function forgetUntil(times: Map<string, number>, untilMs: number): void {
  for (const [nodeId, timeMs] of times) {
    if (timeMs > untilMs) return;
    times.delete(nodeId);
  }
}
