/**
 * Delivers the requests of one signal to one destination as the specification requires: retries with increasing, random
 * delays where allowed, drops requests otherwise, and pauses if the destination does not accept the signal.
 *
 *   starting ─→ ok ⇄ failing
 *       └────────┴──────┴─→ unsupported ─(ten minutes)─→ tries again
 *
 * With a spool (`keep`), a request that cannot be delivered is stored at once, and so are all others until the next
 * attempt is due. Nothing queues behind a destination that is down. `replay` (spool/replay.ts) sends the stored
 * requests later. Without a spool, the request waits in memory and blocks the ones behind it.
 *
 * The node sends one new and one stored request of its own at a time. Forwarders send a few more.
 */
import type { Clock } from "#base/clock.ts";
import { pause, type Backoff } from "#base/waiting.ts";
import type { Destination, OtlpSignal } from "./destination.ts";
import type { EncodedRequest } from "./encode/encoded-request.ts";
import type { ExporterSignals } from "./exporter-signals.ts";
import { createGrpcTransport } from "./grpc-transport.ts";
import { createHttpTransport } from "./http-transport.ts";
import { retryDelayMs, type SendOutcome, type Transport } from "./send-outcome.ts";

/** `delivered`: accepted, or stored on disk. */
export type Delivery = "delivered" | "failed" | "unsupported";

export type Replay =
  | { readonly kind: "delivered" }
  /** The destination refused it for good. */
  | { readonly kind: "refused"; readonly errorType: string }
  /** The destination cannot take it now. May contain the delay that the server asked for. */
  | { readonly kind: "later"; readonly errorType: string; readonly afterMs?: number };

export interface SignalSender {
  /** False while the destination does not accept this signal, and after the end. Nothing needs to be collected then. */
  accepts(): boolean;
  /** Sends the request and retries for at most `retryForMs`. */
  deliver(request: EncodedRequest, retryForMs: number): Promise<Delivery>;
  /** Makes one attempt with a stored request. */
  replay(request: EncodedRequest): Promise<Replay>;
  /** Time until the next attempt makes sense. 0: now. */
  untilNextAttemptMs(): number;
  /** Number of new requests that were delivered. An increase shows that the destination works. */
  readonly takenRequests: number;
  /** Items that were lost before they became a request, or while they were stored. `error` is logged. */
  abandon(items: number, errorType: string, error?: unknown): void;
  /**
   * The node is stopping. Waiting requests are tried now and once more shortly after, so that a collector that is down
   * does not delay the node.
   */
  hurry(): void;
  /** Aborts waits and running calls. What was neither delivered nor stored is lost. */
  abort(): void;
  close(): void;
}

export interface SignalSenderTiming {
  readonly backoff: Backoff;
  /** Pause before trying a signal that the destination did not accept. */
  readonly unsupportedRetryMs: number;
}

export const defaultSenderTiming: SignalSenderTiming = {
  backoff: { initialMs: 1_000, maximumMs: 30_000 },
  unsupportedRetryMs: 10 * 60_000,
};

export interface SignalSenderOptions {
  readonly transport: Transport;
  readonly signals: ExporterSignals;
  readonly clock: Clock;
  readonly random: () => number;
  /** Stores a request until the destination works again. False if this is not possible. */
  readonly keep?: ((request: EncodedRequest) => Promise<boolean>) | undefined;
  /** Says whether a new request must be stored too, so that it arrives after the stored ones. */
  readonly mustFollowStored?: () => boolean;
  readonly timing?: SignalSenderTiming | undefined;
}

type RetryOutcome = Extract<SendOutcome, { readonly kind: "retry" }>;

export function createTransport(destination: Destination, signal: OtlpSignal, userAgent: string): Transport {
  return destination.protocol === "grpc"
    ? createGrpcTransport(destination, signal, userAgent)
    : createHttpTransport(destination, signal, userAgent);
}

/** Makes single attempts, and learns from the answers whether the destination takes the signal, and when. */
function createAttempts(
  { transport, signals, clock, timing = defaultSenderTiming }: SignalSenderOptions,
  aborted: AbortSignal,
  onReached: () => void,
) {
  let suspendedUntilMs = Number.NEGATIVE_INFINITY;
  /** The destination has accepted this signal. */
  let isProven = false;
  /** Since then, it has denied to know the signal. */
  let deniedSinceMs: number | undefined;
  /** The last refusal with a delay. It applies to all requests, not only to the refused one. */
  let throttling: { readonly outcome: RetryOutcome; readonly untilMs: number } | undefined;

  /** The refusal to expect now. Undefined if a request may be sent. */
  function expectedRefusal(): RetryOutcome | undefined {
    if (throttling === undefined) return undefined;
    const afterMs = throttling.untilMs - clock.monotonicMs();
    return afterMs > 0 ? { ...throttling.outcome, afterMs } : undefined;
  }

  /** Makes one attempt. Counts the request's items unless it can be tried again. */
  async function attempt(request: EncodedRequest): Promise<SendOutcome> {
    const startedMs = clock.monotonicMs();
    const outcome = retryIfKnown(await transport.send(request.bytes, aborted));
    const errorType = "errorType" in outcome ? outcome.errorType : undefined;
    signals.attempted((clock.monotonicMs() - startedMs) / 1_000, errorType);
    settle(request, outcome);
    return outcome;
  }

  /** A signal that was accepted before is probably missing for a short time, such as while a gateway restarts. */
  function retryIfKnown(outcome: SendOutcome): SendOutcome {
    if (outcome.kind !== "unsupported" || !isProven) return outcome;
    deniedSinceMs ??= clock.monotonicMs();
    const isRecent = clock.monotonicMs() - deniedSinceMs < timing.unsupportedRetryMs;
    return isRecent ? { ...outcome, kind: "retry" } : outcome;
  }

  function settle(request: EncodedRequest, outcome: SendOutcome): void {
    switch (outcome.kind) {
      case "accepted":
        reached();
        if (outcome.note !== undefined) signals.remark(outcome.note);
        signals.exported(request.items);
        return;
      case "partial": {
        reached();
        signals.remark(`partial success: ${outcome.reason}`);
        const rejected = Math.min(outcome.rejectedItems, request.items);
        signals.exported(request.items - rejected);
        if (rejected > 0) signals.exported(rejected, "rejected");
        return;
      }
      case "unsupported":
        suspendedUntilMs = clock.monotonicMs() + timing.unsupportedRetryMs;
        isProven = false;
        signals.state("unsupported", outcome);
        return;
      case "refused":
        signals.state("failing", outcome);
        signals.exported(request.items, outcome.errorType);
        return;
      case "retry":
        if (outcome.afterMs !== undefined) {
          throttling = { outcome, untilMs: clock.monotonicMs() + outcome.afterMs };
        }
        return;
    }
  }

  function reached(): void {
    isProven = true;
    deniedSinceMs = undefined;
    onReached();
    signals.state("ok");
  }

  return { attempt, expectedRefusal, suspendedUntilMs: () => suspendedUntilMs };
}

export function createSignalSender(options: SignalSenderOptions): SignalSender {
  const { transport, signals, clock, timing = defaultSenderTiming, mustFollowStored = () => false } = options;
  const aborted = new AbortController();
  const hurried = new AbortController();
  /** The node is stopping, and the last request failed: others fail at once. */
  let givenUp = false;
  /** Number of consecutive new requests that could not be delivered. */
  let failures = 0;
  /** While the destination is down and there is a spool, the next attempt waits until this time. */
  let nextAttemptMs = Number.NEGATIVE_INFINITY;
  let takenRequests = 0;
  const attempts = createAttempts(options, aborted.signal, () => {
    givenUp = false;
    failures = 0;
    nextAttemptMs = Number.NEGATIVE_INFINITY;
  });
  const isSuspended = (): boolean => clock.monotonicMs() < attempts.suspendedUntilMs();
  const expectedRefusal = () => (hurried.signal.aborted ? undefined : attempts.expectedRefusal());

  async function deliverFresh(request: EncodedRequest, giveUpAtMs: number): Promise<Delivery> {
    for (;;) {
      const outcome = expectedRefusal() ?? (await attempts.attempt(request));
      if (outcome.kind === "unsupported") return "unsupported";
      if (outcome.kind === "refused") return "failed";
      if (outcome.kind !== "retry") {
        takenRequests++;
        return "delivered";
      }
      if (!aborted.signal.aborted) signals.state("failing", outcome);
      const waitMs = retryDelayMs(++failures, timing.backoff, options.random, outcome.afterMs);
      if (options.keep !== undefined) {
        nextAttemptMs = clock.monotonicMs() + waitMs;
        if (await options.keep(request)) return "delivered";
      }
      const hasTime = clock.monotonicMs() + waitMs < giveUpAtMs;
      if (hasTime && (hurried.signal.aborted ? await lastChance() : await waited(waitMs))) continue;
      signals.exported(request.items, outcome.errorType);
      return "failed";
    }
  }

  /** False if another attempt makes no sense. */
  async function waited(waitMs: number): Promise<boolean> {
    // The node is stopping: try now.
    await pause(clock, waitMs, AbortSignal.any([aborted.signal, hurried.signal]));
    return !aborted.signal.aborted;
  }

  async function lastChance(): Promise<boolean> {
    if (givenUp) return false;
    givenUp = true;
    return pause(clock, timing.backoff.initialMs / 4, aborted.signal);
  }

  return {
    accepts: () => !aborted.signal.aborted && !isSuspended(),
    async deliver(request, retryForMs) {
      if (isSuspended()) return "unsupported";
      const isOver = givenUp || aborted.signal.aborted;
      const isEarly = clock.monotonicMs() < nextAttemptMs || expectedRefusal() !== undefined || mustFollowStored();
      if ((isOver || isEarly) && options.keep !== undefined && (await options.keep(request))) return "delivered";
      if (isOver) {
        signals.exported(request.items, "shutdown");
        return "failed";
      }
      return inFlight(signals, request, deliverFresh(request, clock.monotonicMs() + retryForMs));
    },
    async replay(request) {
      const outcome = await inFlight(signals, request, attempts.attempt(request));
      if (outcome.kind === "accepted" || outcome.kind === "partial") return { kind: "delivered" };
      if (outcome.kind === "refused") return { kind: "refused", errorType: outcome.errorType };
      // A single stored request that fails says little about a destination that accepts new ones.
      const acceptsNew = failures === 0 && takenRequests > 0 && !mustFollowStored();
      if (outcome.kind === "retry" && !aborted.signal.aborted && !acceptsNew) {
        signals.state("failing", outcome);
      }
      const afterMs = outcome.kind === "retry" ? outcome.afterMs : undefined;
      return { kind: "later", errorType: outcome.errorType, ...(afterMs === undefined ? {} : { afterMs }) };
    },
    untilNextAttemptMs: () => Math.max(0, Math.max(attempts.suspendedUntilMs(), nextAttemptMs) - clock.monotonicMs()),
    get takenRequests() {
      return takenRequests;
    },
    abandon: (items, errorType, error) => signals.exported(items, errorType, error),
    hurry: () => hurried.abort(),
    abort: () => aborted.abort(),
    close: () => transport.close(),
  };
}

/** Counts the items from the first attempt to the end of the last wait. */
async function inFlight<T>(signals: ExporterSignals, request: EncodedRequest, work: Promise<T>): Promise<T> {
  signals.inflight(request.items);
  try {
    return await work;
  } finally {
    signals.inflight(-request.items);
  }
}
