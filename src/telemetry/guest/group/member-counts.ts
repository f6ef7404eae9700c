/**
 * Counts the requests of the members of groups until the leader takes the counts.
 *
 * The leader's questions divide the time into rounds. So no clocks have to agree, and a new leader needs no earlier
 * totals. If an answer is lost or the node restarts, one round is missing, and nothing is counted twice.
 */
import type { Clock } from "#base/clock.ts";
import {
  bucketOfDuration,
  type CountSource,
  type ExampleSpan,
  LEAST_SLOW_MS,
  noDurations,
  type RequestCounts,
  type SourceReading,
  sumCounts,
} from "#model/group/request-counts.ts";
import type { MemberCounts, RequestCounter } from "../../guest-port.ts";

export interface MemberLedger extends MemberCounts {
  /** Call it for a member that runs on this node. */
  follow(vmId: string, wasHalted: () => boolean): Disposable;
}

/** A program is slow at first: it loads code, compiles it, and opens connections. */
export const WARM_UP_MS = 30_000;
/** After this time without a question, the comparison is over. A new leader needs less. */
const COMPARISON_MS = 60_000;
const FORGET_MS = 10 * 60_000;
const RATE_STEP_MS = 5000;
const RATE_STEPS = 6;
const WAITING_VALID_MS = 15_000;
/** SDKs export every minute by default. */
const REPORTED_RATE_VALID_MS = 75_000;
/** A request replaces the example of a slow one if it is this much slower, so only a few are ever kept. */
const SLOWER_FACTOR = 2;

interface Member {
  readonly counters: Map<CountSource, Counter>;
  usedAtMs: number;
  comparedAtMs: number;
  isNew: boolean;
  wasHalted?: (() => boolean) | undefined;
}

type Time = Pick<Clock, "monotonicMs">;

export function createMemberCounts(clock: Time): MemberLedger {
  const members = new Map<string, Member>();
  let sweptAtMs = clock.monotonicMs();

  function memberOf(vmId: string): Member {
    const nowMs = clock.monotonicMs();
    if (nowMs - sweptAtMs > FORGET_MS) {
      for (const [id, { usedAtMs, wasHalted }] of members) if (usedAtMs < sweptAtMs && !wasHalted) members.delete(id);
      sweptAtMs = nowMs;
    }
    const member = members.getOrInsertComputed(vmId, newMember);
    member.usedAtMs = nowMs;
    return member;
  }

  return {
    counterOf(vmId, source) {
      const member = memberOf(vmId);
      return member.counters.getOrInsertComputed(source, () => new Counter(member, clock));
    },
    follow(vmId, wasHalted) {
      const member = memberOf(vmId);
      member.wasHalted = wasHalted;
      return { [Symbol.dispose]: () => void (member.wasHalted = undefined) };
    },
    read(vmId, role) {
      const member = role === undefined ? (members.get(vmId) ?? newMember()) : memberOf(vmId);
      const sources = Array.from(member.counters, ([source, counter]) => ({ source, ...counter.read(role) }));
      if (role !== undefined) Object.assign(member, { comparedAtMs: clock.monotonicMs(), isNew: role === "new" });
      return { isDisturbed: member.wasHalted?.() ?? false, sources };
    },
  };
}

function newMember(): Member {
  return { counters: new Map(), usedAtMs: 0, comparedAtMs: -Infinity, isNew: false };
}

class Counter implements RequestCounter {
  readonly #member: Member;
  readonly #clock: Time;
  #counts = sumCounts([]);
  #firstAtMs = Infinity;
  /** The requests of the last steps, oldest first. */
  readonly #steps: { readonly step: number; requests: number }[] = [];
  #reportedRate = { value: 0, untilMs: 0 };
  #waiting = { value: 0, untilMs: 0 };
  readonly #examples: { failedExample?: ExampleSpan; slowExample?: ExampleSpan } = {};
  #slowMs = LEAST_SLOW_MS;

  constructor(member: Member, clock: Time) {
    this.#member = member;
    this.#clock = clock;
  }

  add(requests: number, failures: number, durationMs?: number): void {
    const nowMs = this.#clock.monotonicMs();
    const step = Math.floor(nowMs / RATE_STEP_MS);
    const last = this.#steps.at(-1);
    if (last?.step === step) last.requests += requests;
    else if (this.#steps.push({ step, requests }) > RATE_STEPS + 1) this.#steps.shift();
    if (requests > 0) this.#firstAtMs = Math.min(this.#firstAtMs, nowMs);
    this.#counts.requests += requests;
    this.#counts.failures += failures;
    if (durationMs === undefined || !this.#isWarm(nowMs)) return;
    this.#counts.durationSumMs += requests * durationMs;
    const bucket = bucketOfDuration(durationMs);
    this.#counts.durations[bucket] = (this.#counts.durations[bucket] ?? 0) + requests;
  }

  addExport(counts: RequestCounts, requestsPerSecond: number): void {
    const nowMs = this.#clock.monotonicMs();
    if (counts.requests > 0) this.#firstAtMs = Math.min(this.#firstAtMs, nowMs);
    this.#counts = sumCounts([this.#counts, this.#isWarm(nowMs) ? counts : { ...counts, ...noDurations }]);
    this.#reportedRate = { value: requestsPerSecond, untilMs: nowMs + REPORTED_RATE_VALID_MS };
  }

  setWaiting(value: number): void {
    this.#waiting = { value, untilMs: this.#clock.monotonicMs() + WAITING_VALID_MS };
  }

  wantsExample(isFailed: boolean, durationMs: number): boolean {
    if (!this.#member.isNew) return false;
    const isWanted = isFailed
      ? this.#examples.failedExample === undefined
      : durationMs > this.#slowMs && this.#isWarm(this.#clock.monotonicMs());
    return isWanted && this.#isCompared();
  }

  keepExample(isFailed: boolean, durationMs: number, { traceId, spanId }: ExampleSpan): void {
    this.#examples[isFailed ? "failedExample" : "slowExample"] = { traceId, spanId };
    if (!isFailed) this.#slowMs = durationMs * SLOWER_FACTOR;
  }

  read(role: "new" | "old" | undefined): Omit<SourceReading, "source"> {
    const nowMs = this.#clock.monotonicMs();
    const current = ({ value, untilMs }: { value: number; untilMs: number }): number => (nowMs < untilMs ? value : 0);
    const counts =
      role !== undefined && this.#isCompared() ? this.#counts : { requests: 0, failures: 0, ...noDurations };
    if (role !== undefined) this.#counts = sumCounts([]);
    const openStep = Math.floor(nowMs / RATE_STEP_MS);
    const recent = this.#steps.filter(({ step }) => step < openStep && step >= openStep - RATE_STEPS);
    const counted = recent.reduce((sum, { requests }) => sum + requests, 0) / ((RATE_STEPS * RATE_STEP_MS) / 1000);
    const requestsPerSecond = counted + current(this.#reportedRate);
    return { ...counts, ...this.#examples, requestsPerSecond, waiting: current(this.#waiting) };
  }

  #isWarm(nowMs: number): boolean {
    return nowMs - this.#firstAtMs >= WARM_UP_MS;
  }

  #isCompared(): boolean {
    return this.#clock.monotonicMs() - this.#member.comparedAtMs <= COMPARISON_MS;
  }
}
