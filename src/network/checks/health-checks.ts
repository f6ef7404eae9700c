/** Repeats the health checks of the guests on this node, and turns single results into a steady verdict. */
import { randomUUID } from "node:crypto";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { pause, unlessAborted } from "#base/waiting.ts";
import type { HealthCheck } from "#model/network/network.ts";

export interface WantedCheck {
  /** New for each start of the guest and each change of the check, so that older verdicts do not count. */
  readonly runId: string;
  readonly address: string;
  readonly port: number;
  readonly check: HealthCheck;
}

const verdictSchema = z.object({
  isPassing: z.boolean(),
  message: z.string().check(z.maxLength(200)),
  timeMs: z.number(),
});
export type Verdict = z.output<typeof verdictSchema>;
/** The verdicts are listed by run ID. A check is missing until it has passed once or failed several times. */
export const verdictsSchema = z.object({ revision: z.string(), verdicts: z.record(z.string(), verdictSchema) });

export interface HealthChecks {
  /** Undefined ends the check. */
  set(key: string, wanted: WantedCheck | undefined): void;
  /** Waits while the verdicts are those of `revision`. @throws the reason of `signal` */
  verdictsAfter(revision: string, signal: AbortSignal): Promise<z.output<typeof verdictsSchema>>;
}

export interface HealthChecksOptions {
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Returns why it fails. */
  run(wanted: WantedCheck): Promise<string | undefined>;
}

const INTERVAL_MS = 2_000;
/** Until the first success, so that a new VM joins its service at once. */
const QUICK_INTERVAL_MS = 250;
const START_PERIOD_MS = 60_000;
/** A single slow answer, or the pause of a migration, does not take a VM out of its service. */
const FAILURES_TO_FAIL = 3;
const SUCCESSES_TO_RECOVER = 2;
const MAXIMUM_CONCURRENT_CHECKS = 256;

export function createHealthChecks({ clock, tasks, run }: HealthChecksOptions): HealthChecks {
  const running = new Map<string, { readonly runId: string; readonly stop: AbortController }>();
  const verdicts = new Map<string, Verdict>();
  const slots = createSlots(MAXIMUM_CONCURRENT_CHECKS);
  let revision = randomUUID();
  let changed = Promise.withResolvers<void>();

  function setVerdict(runId: string, verdict: Verdict): void {
    verdicts.set(runId, verdict);
    revision = randomUUID();
    changed.resolve();
    changed = Promise.withResolvers();
  }

  async function repeat(wanted: WantedCheck, signal: AbortSignal): Promise<void> {
    const startMs = clock.monotonicMs();
    let hasPassed = false;
    let contradictions = 0;
    for (;;) {
      const failure = await slots.run(signal, () => run(wanted));
      if (signal.aborted) return;
      const isPassing = failure === undefined;
      const verdict = verdicts.get(wanted.runId);
      contradictions = verdict?.isPassing === isPassing ? 0 : contradictions + 1;
      const needed = isPassing ? SUCCESSES_TO_RECOVER : FAILURES_TO_FAIL;
      if (contradictions >= needed || (isPassing && !hasPassed)) {
        setVerdict(wanted.runId, { isPassing, message: failure ?? "", timeMs: Math.round(clock.now()) });
        contradictions = 0;
      } else if (verdict?.isPassing === false && !isPassing && verdict.message !== failure) {
        setVerdict(wanted.runId, { ...verdict, message: failure });
      }
      hasPassed ||= isPassing;
      const isStarting = !hasPassed && clock.monotonicMs() - startMs < START_PERIOD_MS;
      const delayMs = isStarting ? QUICK_INTERVAL_MS : contradictions > 0 ? INTERVAL_MS / 2 : INTERVAL_MS;
      if (!(await pause(clock, delayMs, signal))) return;
    }
  }

  return {
    set(key, wanted) {
      const old = running.get(key);
      if (old?.runId === wanted?.runId) return;
      old?.stop.abort();
      verdicts.delete(old?.runId ?? "");
      running.delete(key);
      if (wanted === undefined) return;
      const stop = new AbortController();
      running.set(key, { runId: wanted.runId, stop });
      const task = {
        name: "health_checks",
        clock,
        backoff: INTERVAL_MS,
        stableAfterMs: INTERVAL_MS,
        signal: stop.signal,
      } as const;
      tasks.repeat(task, (signal) => repeat(wanted, signal).then(() => "done")).start();
    },
    async verdictsAfter(known, signal) {
      if (known === revision) await unlessAborted(changed.promise, signal);
      return { revision, verdicts: Object.fromEntries(verdicts) };
    },
  };
}
