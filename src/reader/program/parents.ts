/**
 * Finds the request that has caused a call of a VM. Without a trace context, the traffic does not say, so this guesses
 * among the requests that are open. Pure.
 *
 * Three things speak for a request:
 * - It is not waiting for another call.
 * - It is due. Whenever only one request can have caused a call, the guesser learns which call follows which at that
 *   endpoint, and after how long. Before it knows that, it takes the request that has been idle longest.
 * - It has used the same connection before. This counts only for programs that keep a connection for a whole request.
 *   In a pool that lends connections for single calls, it would point to the wrong request.
 *
 * Two requests to one endpoint are often mixed up at their first call, and then stay so. That shows when one of them is
 * answered although the calls of the other one are complete, and they exchange their calls then.
 */
import type { MemoryBudget } from "#calls/memory-budget.ts";
import type { GuestCall, Owner, PoolHabits } from "./connections.ts";

export interface ServedRequest {
  /** Its note is this object. */
  call: GuestCall;
  readonly number: number;
  /** Infinity: it has made no call. -Infinity: a call has its context, so its calls are certainly its own. */
  firstCallMs: number;
  /** Its calls that have not ended. */
  openCalls: number;
  idleSinceMs: number;
  step: Step;
  /** The connection that it has used last, for each link. */
  readonly connections: Owner[];
}

/** A point in the work of an endpoint: its beginning, or the end of a call. */
interface Step {
  /** The steps of the same endpoint, by their call and how often that has come in a row. */
  readonly siblings: Map<string, Step>;
  readonly summary: string;
  readonly repeats: number;
  readonly next: Map<string, Transition>;
  /** The answer follows it. */
  readonly end: Pause;
  /** So often, the guesser has seen what follows, which may be the end of the request. */
  observations: number;
}

interface Transition extends Pause {
  readonly to: Step;
}

interface Pause {
  count: number;
  /** Moving averages of the logarithm of its length, and of its deviation. */
  logPause: number;
  logDeviation: number;
}

/** With more requests that could have caused a call, most guesses would be wrong. */
export const MAXIMUM_CANDIDATES = 6;
/** Looking at more requests for each call would cost too much. */
const MAXIMUM_COMPARED = 64;
const MAXIMUM_OPEN = 1_024;
const MAXIMUM_LINKS_OF_REQUEST = 8;
const MAXIMUM_REPEATS = 4;
const STEP_BYTES = 512;
/** After this many observations, a step knows which calls never follow it. */
const TRAINED_OBSERVATIONS = 20;
const LEARNING_RATE = 0.05;
const UNKNOWN = { count: 0.1, logPause: Math.log(20), logDeviation: 1 };
const LEAST_LOG_DEVIATION = 0.1;
/** Shorter pauses are noise. */
const LEAST_PAUSE_MS = 0.1;
/** A program can make several calls at once, but few do. */
const WAITING_WEIGHT = 1e-6;
const SAME_CONNECTION_WEIGHT = 1_000;
/** Requests exchange their calls only for a clearly better fit. */
const OWN_CALLS_WEIGHT = 2;
const MAXIMUM_CHANGE_RATE = 0.5;
const MAXIMUM_REUSE_RATE = 0.9;

export class ParentFinder<Request extends ServedRequest> {
  readonly #budget: MemoryBudget;
  readonly #open: Request[] = [];
  /** The first step of each endpoint. */
  #beginnings = new Map<string, Step>();
  /** It stands for every step that had no room, and learns nothing. */
  readonly #unknownStep = newStep(new Map(), "", 0);
  #takenBytes = 0;
  #requestCount = 0;

  constructor(budget: MemoryBudget) {
    this.#budget = budget;
  }

  /** Returns the fields with which a request begins. Then pass it to `open`. */
  describe(call: GuestCall): ServedRequest {
    const { text } = call.shape;
    let step = this.#beginnings.get(text);
    if (step === undefined && this.#take(2 * text.length))
      this.#beginnings.set(text, (step = newStep(new Map(), "", 0)));
    const number = ++this.#requestCount;
    return {
      call,
      number,
      firstCallMs: Infinity,
      openCalls: 0,
      idleSinceMs: call.startMs,
      step: step ?? this.#unknownStep,
      connections: [],
    };
  }

  open(request: Request): void {
    if (this.#open.length < MAXIMUM_OPEN) this.#open.push(request);
  }

  /** Returns the request with the calls that have led to this answer. */
  close(request: Request): Request {
    const { call } = request;
    const isAnswered = call.outcome !== "open" && call.outcome !== "aborted";
    const ended = isAnswered && this.#open.length <= MAXIMUM_CANDIDATES ? this.#mostComplete(request) : request;
    if (ended !== request) {
      [request.call, ended.call] = [ended.call, call];
      request.call.note = request;
    }
    const index = this.#open.indexOf(ended);
    if (index >= 0) this.#open.splice(index, 1);
    if (isAnswered && ended.step !== this.#unknownStep) learnPause(ended, ended.step.end, call.endMs);
    return ended;
  }

  /** Undefined: no request has caused the call. */
  began(call: GuestCall): Request | "overloaded" | undefined {
    const { owner } = call.connection;
    const exact = this.#withSameTrace(call);
    const parent = exact ?? (this.#open.length === 0 ? undefined : this.#guess(call));
    if (owner.link.pool.lastFreed === owner) owner.link.pool.lastFreed = undefined;
    owner.isBackground = parent === undefined;
    if (typeof parent !== "object") return parent;
    parent.openCalls++;
    parent.firstCallMs = Math.min(parent.firstCallMs, exact === undefined ? call.startMs : -Infinity);
    parent.step = this.#transitionOf(parent.step, call)?.to ?? this.#unknownStep;
    owner.lastRequest = parent.number;
    const index = parent.connections.findIndex(({ link }) => link === owner.link);
    if (index >= 0) parent.connections[index] = owner;
    else if (parent.connections.length < MAXIMUM_LINKS_OF_REQUEST) parent.connections.push(owner);
    return parent;
  }

  ended(call: GuestCall, parent: Request | undefined): void {
    const { owner } = call.connection;
    owner.link.pool.lastFreed = owner;
    if (parent === undefined) return;
    parent.openCalls--;
    parent.idleSinceMs = Math.max(parent.idleSinceMs, call.endMs);
  }

  /** Endpoints that nobody calls any more would otherwise keep their memory for ever. */
  forget(): void {
    this.#beginnings = new Map();
    this.#budget.release(this.#takenBytes);
    this.#takenBytes = 0;
  }

  #withSameTrace({ trace }: GuestCall): Request | undefined {
    return trace && this.#open.findLast(({ call }) => call.trace?.traceId === trace.traceId);
  }

  #mostComplete(own: Request): Request {
    const { shape, startMs, endMs } = own.call;
    const weightOf = (request: Request): number =>
      weightOfPause(request, request.step.end, endMs) * (request.openCalls === 0 ? 1 : WAITING_WEIGHT);
    let [best, bestWeight] = [own, 0];
    // A request that fails often ends early.
    if (own.firstCallMs === Infinity || own.call.outcome !== "answered") return own;
    for (const other of this.#open) {
      const couldBeMixedUp = other.firstCallMs >= startMs && own.firstCallMs >= other.call.startMs;
      if (other === own || other.call.shape !== shape || !couldBeMixedUp || other.firstCallMs === Infinity) continue;
      bestWeight ||= weightOf(own) * OWN_CALLS_WEIGHT;
      if (weightOf(other) > bestWeight) [best, bestWeight] = [other, weightOf(other)];
    }
    return best;
  }

  #guess(call: GuestCall): Request | "overloaded" | undefined {
    if (this.#open.length > MAXIMUM_COMPARED) return "overloaded";
    const { owner } = call.connection;
    const { pool } = owner.link;
    const keepsConnections = pool.changeRate < MAXIMUM_CHANGE_RATE && pool.reuseRate < MAXIMUM_REUSE_RATE;
    let best: Request | undefined;
    let bestWeight = 0;
    let candidates = 0;
    for (const request of this.#open) {
      // The wait on a connection that cannot be read is announced only later.
      if (request.call.startMs > call.startMs) continue;
      const isIdle = request.openCalls === 0;
      if (isIdle && !request.call.isBlocking && !isLastStep(request.step)) candidates++;
      const ofConnection = keepsConnections ? weightOfConnection(request, owner) : 1;
      const weight =
        weightOfPause(request, request.step.next.get(call.shape.summary), call.startMs) *
        ofConnection *
        (isIdle ? 1 : WAITING_WEIGHT);
      const isBetter =
        weight === bestWeight ? request.idleSinceMs < (best?.idleSinceMs ?? Infinity) : weight > bestWeight;
      if (isBetter) [best, bestWeight] = [request, weight];
    }
    if (candidates > MAXIMUM_CANDIDATES) return "overloaded";
    if (best === undefined || (owner.isBackground && isUnheardOf(best.step, call))) return undefined;
    if (candidates <= 1) this.#learn(best, call, pool);
    else if (pool.lastFreed !== undefined)
      pool.reuseRate += (Number(pool.lastFreed === owner) - pool.reuseRate) * LEARNING_RATE;
    return best;
  }

  #learn(request: Request, call: GuestCall, pool: PoolHabits): void {
    const { owner } = call.connection;
    const earlier = request.connections.find(({ link }) => link === owner.link);
    if (earlier !== undefined) pool.changeRate += (Number(earlier !== owner) - pool.changeRate) * LEARNING_RATE;
    const transition = this.#transitionOf(request.step, call);
    if (transition !== undefined) learnPause(request, transition, call.startMs);
  }

  #transitionOf(from: Step, { shape: { summary } }: GuestCall): Transition | undefined {
    const known = from.next.get(summary);
    if (known !== undefined || from === this.#unknownStep || !this.#take(2 * summary.length)) return known;
    const repeats = summary === from.summary ? Math.min(from.repeats + 1, MAXIMUM_REPEATS) : 1;
    const to = from.siblings.getOrInsertComputed(`${repeats} ${summary}`, () =>
      newStep(from.siblings, summary, repeats),
    );
    const transition = { ...UNKNOWN, count: 0, to };
    from.next.set(summary, transition);
    return transition;
  }

  #take(textBytes: number): boolean {
    const isTaken = this.#budget.take(STEP_BYTES + textBytes);
    if (isTaken) this.#takenBytes += STEP_BYTES + textBytes;
    return isTaken;
  }
}

function newStep(siblings: Step["siblings"], summary: string, repeats: number): Step {
  return { siblings, summary, repeats, next: new Map(), end: { ...UNKNOWN, count: 0 }, observations: 0 };
}

function logPauseOf({ idleSinceMs }: ServedRequest, nowMs: number): number {
  return Math.log(Math.max(0, nowMs - idleSinceMs) + LEAST_PAUSE_MS);
}

function learnPause(request: ServedRequest, pause: Pause, nowMs: number): void {
  request.step.observations++;
  const rate = Math.max(1 / ++pause.count, LEARNING_RATE);
  const error = logPauseOf(request, nowMs) - pause.logPause;
  pause.logPause += error * rate;
  if (pause.count > 1) pause.logDeviation += (Math.abs(error) - pause.logDeviation) * rate;
}

/**
 * Estimates how likely the request is to end this pause just now. The estimate never falls while a request is idle,
 * because a busy program is late with all its requests, and takes them in their order.
 */
function weightOfPause(request: ServedRequest, known: Pause | undefined, nowMs: number): number {
  const { count, logPause, logDeviation } = known !== undefined && known.count > 0 ? known : UNKNOWN;
  const spread = Math.max(logDeviation, LEAST_LOG_DEVIATION);
  const dueShare = 1 / (1 + Math.exp((logPause - logPauseOf(request, nowMs)) / spread));
  return ((count / (request.step.observations + 1)) * dueShare) / (spread * Math.exp(logPause));
}

function weightOfConnection({ number, connections }: ServedRequest, owner: Owner): number {
  if (owner.lastRequest === number) return SAME_CONNECTION_WEIGHT;
  return connections.some(({ link }) => link === owner.link) ? 1 / SAME_CONNECTION_WEIGHT : 1;
}

function isLastStep({ observations, next }: Step): boolean {
  return observations >= TRAINED_OBSERVATIONS && next.size === 0;
}

function isUnheardOf({ observations, next }: Step, { shape }: GuestCall): boolean {
  return observations >= TRAINED_OBSERVATIONS && !next.has(shape.summary);
}
