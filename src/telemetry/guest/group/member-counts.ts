/**
 * Counts the requests of VMs until the leader takes the counts.
 *
 * The leader's questions divide the time into rounds. So no clocks have to agree, and a new leader needs no earlier
 * totals. If an answer is lost or the node restarts, one round is missing, and nothing is counted twice.
 *
 * A VM that stops before its successor starts cannot be compared in rounds, so each counter also has a short history.
 */
import type { Clock } from "#base/clock.ts";
import { addStatement, leadingStatements, type StatementCounts } from "#model/group/query-counts.ts";
import {
  bucketOfDuration,
  type CountSource,
  type ExampleSpan,
  LEAST_SLOW_MS,
  noDurations,
  type PastPeriod,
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
const HISTORY_STEP_MS = 10_000;
/** Steps without requests are left out, so the history of a quiet VM reaches further back. */
const HISTORY_STEPS = 60;
const WAITING_VALID_MS = 15_000;
/** SDKs export every minute by default. */
const REPORTED_RATE_VALID_MS = 75_000;
/** A request replaces the example of a slow one if it is this much slower, so only a few are ever kept. */
const SLOWER_FACTOR = 2;
/** Beyond so many different statements in one round, only the leading ones are kept. */
const MAXIMUM_STATEMENTS = 256;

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

  function counterOf(vmId: string, source: CountSource): Counter {
    const member = memberOf(vmId);
    return member.counters.getOrInsertComputed(source, () => new Counter(member, clock));
  }

  function coolDown(vmId: string): void {
    for (const counter of members.get(vmId)?.counters.values() ?? []) counter.coolDown();
  }

  return {
    counterOf,
    addTraffic: (vmId, source, counts, parts = []) => counterOf(vmId, source).addTraffic(counts, parts),
    follow(vmId, wasHalted) {
      const member = memberOf(vmId);
      member.wasHalted = wasHalted;
      return { [Symbol.dispose]: () => void (member.wasHalted = undefined) };
    },
    coolDown,
    read(vmId, role) {
      const member = role === undefined ? (members.get(vmId) ?? newMember()) : memberOf(vmId);
      const sources = Array.from(member.counters, ([source, counter]) => ({ source, ...counter.read(role) }));
      // A comparison begins when a new member serves, and its warm-up begins then too.
      if (role === "new" && clock.monotonicMs() - member.comparedAtMs > COMPARISON_MS) coolDown(vmId);
      if (role !== undefined) Object.assign(member, { comparedAtMs: clock.monotonicMs(), isNew: role === "new" });
      return { isDisturbed: member.wasHalted?.() ?? false, sources };
    },
    recall(vmId, period) {
      const { counters } = members.get(vmId) ?? newMember();
      const sources = Array.from(counters, ([source, counter]) => ({ source, ...counter.recall(period) }));
      return { isDisturbed: false, sources };
    },
  };
}

function newMember(): Member {
  return { counters: new Map(), usedAtMs: 0, comparedAtMs: -Infinity, isNew: false };
}

type Counts = ReturnType<typeof sumCounts>;

interface HistoryStep {
  readonly startMs: number;
  counts: Counts;
  cold?: Counts;
  mostWaiting: number;
}

function addRequests(counts: Counts, requests: number, failures: number, durationMs: number | undefined): void {
  counts.requests += requests;
  counts.failures += failures;
  if (durationMs === undefined) return;
  counts.durationSumMs += requests * durationMs;
  const bucket = bucketOfDuration(durationMs);
  counts.durations[bucket] = (counts.durations[bucket] ?? 0) + requests;
}

class Counter implements RequestCounter {
  readonly #member: Member;
  readonly #clock: Time;
  #counts = sumCounts([]);
  readonly #history: HistoryStep[] = [];
  #firstAtMs = Infinity;
  #cooledAtMs = -Infinity;
  /** The requests of the last steps, oldest first. */
  readonly #steps: { readonly step: number; requests: number }[] = [];
  #reportedRate = { value: 0, untilMs: 0 };
  #waiting = { value: 0, untilMs: 0 };
  readonly #examples: { failedExample?: ExampleSpan; slowExample?: ExampleSpan } = {};
  #slowMs = LEAST_SLOW_MS;
  #statements = new Map<string, StatementCounts>();

  constructor(member: Member, clock: Time) {
    this.#member = member;
    this.#clock = clock;
  }

  add(requests: number, failures: number, durationMs?: number): void {
    const nowMs = this.#clock.monotonicMs();
    this.#addToRate(requests, nowMs);
    const warmMs = this.#isWarm(nowMs) ? durationMs : undefined;
    addRequests(this.#counts, requests, failures, warmMs);
    if (requests > 0) addRequests(this.#stepAt(nowMs).counts, requests, failures, warmMs);
  }

  addExport(counts: RequestCounts, requestsPerSecond: number): void {
    const nowMs = this.#clock.monotonicMs();
    if (counts.requests > 0) this.#firstAtMs = Math.min(this.#firstAtMs, nowMs);
    const warm = this.#isWarm(nowMs) ? counts : { ...counts, ...noDurations };
    this.#counts = sumCounts([this.#counts, warm]);
    const step = counts.requests > 0 ? this.#stepAt(nowMs) : undefined;
    if (step !== undefined) step.counts = sumCounts([step.counts, warm]);
    this.#reportedRate = { value: requestsPerSecond, untilMs: nowMs + REPORTED_RATE_VALID_MS };
  }

  addTraffic(counts: RequestCounts, statements: readonly StatementCounts[]): void {
    const nowMs = this.#clock.monotonicMs();
    this.#addToRate(counts.requests, nowMs);
    if (counts.requests === 0) return;
    const step = this.#stepAt(nowMs);
    if (!this.#isWarm(nowMs)) {
      step.cold = sumCounts([step.cold, counts]);
      return;
    }
    this.#counts = sumCounts([this.#counts, counts]);
    step.counts = sumCounts([step.counts, counts]);
    if (!this.#member.isNew || !this.#isCompared()) return;
    for (const part of statements) this.#statements.set(part.text, addStatement(this.#statements.get(part.text), part));
    if (this.#statements.size > MAXIMUM_STATEMENTS)
      this.#statements = new Map(leadingStatements(this.#statements.values()).map((each) => [each.text, each]));
  }

  setWaiting(value: number): void {
    const nowMs = this.#clock.monotonicMs();
    this.#waiting = { value, untilMs: nowMs + WAITING_VALID_MS };
    const step = value > 0 ? this.#stepAt(nowMs) : undefined;
    if (step !== undefined) step.mostWaiting = Math.max(step.mostWaiting, value);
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
    const statements = role === "new" && this.#isCompared() ? leadingStatements(this.#statements.values()) : [];
    if (role !== undefined) {
      this.#counts = sumCounts([]);
      this.#statements.clear();
    }
    const openStep = Math.floor(nowMs / RATE_STEP_MS);
    const recent = this.#steps.filter(({ step }) => step < openStep && step >= openStep - RATE_STEPS);
    const counted = recent.reduce((sum, { requests }) => sum + requests, 0) / ((RATE_STEPS * RATE_STEP_MS) / 1000);
    const requestsPerSecond = counted + current(this.#reportedRate);
    const waiting = current(this.#waiting);
    return { ...counts, ...this.#examples, ...(statements.length > 0 && { statements }), requestsPerSecond, waiting };
  }

  coolDown(): void {
    this.#cooledAtMs = this.#clock.monotonicMs();
    if (this.#firstAtMs < Infinity) this.#firstAtMs = this.#cooledAtMs;
  }

  recall({ startAgeMs, endAgeMs }: PastPeriod): Omit<SourceReading, "source"> {
    const nowMs = this.#clock.monotonicMs();
    const steps = this.#history.filter(({ startMs }) => nowMs - startMs <= startAgeMs && nowMs - startMs >= endAgeMs);
    const waiting = Math.max(0, ...steps.map(({ mostWaiting }) => mostWaiting));
    const sum = sumCounts(steps.map(({ counts }) => counts));
    const cold = sumCounts(steps.map((step) => step.cold));
    return {
      ...sum,
      ...(cold.requests > 0 && { cold }),
      requestsPerSecond: (sum.requests + cold.requests) / (Math.max(1, steps.length) * (HISTORY_STEP_MS / 1000)),
      waiting,
    };
  }

  #addToRate(requests: number, nowMs: number): void {
    const step = Math.floor(nowMs / RATE_STEP_MS);
    const last = this.#steps.at(-1);
    if (last?.step === step) last.requests += requests;
    else if (this.#steps.push({ step, requests }) > RATE_STEPS + 1) this.#steps.shift();
    if (requests > 0) this.#firstAtMs = Math.min(this.#firstAtMs, nowMs);
  }

  #stepAt(nowMs: number): HistoryStep {
    const last = this.#history.at(-1);
    // A step belongs to one version.
    if (last !== undefined && nowMs - last.startMs < HISTORY_STEP_MS && last.startMs >= this.#cooledAtMs) return last;
    const step = { startMs: nowMs, counts: sumCounts([]), mostWaiting: 0 };
    if (this.#history.push(step) > HISTORY_STEPS) this.#history.shift();
    return step;
  }

  #isWarm(nowMs: number): boolean {
    return nowMs - this.#firstAtMs >= WARM_UP_MS;
  }

  #isCompared(): boolean {
    return this.#clock.monotonicMs() - this.#member.comparedAtMs <= COMPARISON_MS;
  }
}
