/**
 * Decides which requests of one VM keep their spans, after they have ended. Pure.
 *
 *   slow, failed or sampled ─► held ───┬─ its caller claims it ──► a part of the caller's trace
 *                                      └─ nobody does in time ───► a trace of its own
 *   any other ─► recent, while there is room ─ its caller claims it ─► a part of the caller's trace
 *
 * A request without a `traceparent` does not say which trace it belongs to, and the node must not change the traffic. So a
 * caller that keeps its span tells the server's node, which finds the request by its connection and its times.
 */
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { MemoryBudget } from "#calls/memory-budget.ts";
import type { CallClaim } from "#model/calls/call-claim.ts";
import { isFailure } from "#model/calls/observed-calls.ts";
import { SLOW_REQUEST_MS } from "#model/telemetry/trace-search.ts";
import type { ReadCall, Report } from "../messages.ts";
import { factsOf, type GuestCall } from "./connections.ts";
import type { ServedRequest } from "./parents.ts";
import type { RecentRequests } from "./recent-requests.ts";

export interface Request extends ServedRequest {
  readonly children: GuestCall[];
  omitted: number;
  /** These calls have run during the request, while too many were open for a guess. */
  meanwhile: readonly GuestCall[];
  /** The span of its caller. */
  parent: TraceContext | undefined;
  /** It has taken this much of the budget. */
  heldBytes: number;
}

export type Tree = Omit<Extract<Report, { kind: "tree" }>, "kind" | "vmId">;

export interface KeptRequestsOptions {
  /** It limits the calls of the requests that are open or held. */
  readonly budget: MemoryBudget;
  readonly recent: RecentRequests<Request>;
  readonly onTree: (tree: Tree) => void;
  /** A request or a call has lost its spans to a limit. */
  readonly onDropped: () => void;
}

/** Each VM keeps so many failed requests, as many slow ones, and the requests that its callers have kept. */
export const treeLimits = {
  failed: { burst: 20, perSecond: 1 },
  slow: { burst: 20, perSecond: 1 },
  wanted: { burst: 400, perSecond: 200 },
} as const;
/** After these, only slow and failed calls get a span, up to `MAXIMUM_CHILDREN`. */
export const USUAL_CHILDREN = 100;
const MAXIMUM_CHILDREN = 128;
/** The edge hands its spans on every second. A guest claims a call only when its own request has ended. */
export const claimWaitMs = { node: 4_000, guest: 30_000, outside: 0 } as const;
/** A query goes on when the client of its request gives up, and it is the reason why the client did. */
const OPEN_CALL_WAIT_MS = 60_000;
/** A client that leaves sooner has not given up on the VM. */
const PATIENCE_MS = 500;
/** The clocks of two nodes may differ by this much. */
const CLOCK_ERROR_MS = 2_000;
/** A claim may overtake its request, which must not make an earlier request of the same connection look best. */
const CLAIM_DELAY_MS = 400;
const CLAIM_PATIENCE_MS = 5_000;
const LATE_END_MS = 250;
const MAXIMUM_HELD = 256;
const MAXIMUM_CLAIMS = 256;
const MAXIMUM_UNPLACED = 256;
const MAXIMUM_MEANWHILE = 10;
const REQUEST_BYTES = 640;
const CHILD_BYTES = 192;

export class KeptRequests {
  readonly #options: KeptRequestsOptions;
  readonly #allowances: Readonly<Record<keyof typeof treeLimits, TokenBucket>>;
  #held: Request[] = [];
  #unplaced: GuestCall[] = [];
  #claims: { readonly claim: CallClaim; readonly arrivalMs: number }[] = [];
  /** The latest time of a packet, or of `advance`. */
  #nowMs = 0;

  constructor(options: KeptRequestsOptions) {
    this.#options = options;
    const bucketOf = ({ burst, perSecond }: (typeof treeLimits)[keyof typeof treeLimits]) =>
      createTokenBucket(burst, perSecond, () => this.#nowMs);
    const { failed, slow, wanted } = treeLimits;
    this.#allowances = { failed: bucketOf(failed), slow: bucketOf(slow), wanted: bucketOf(wanted) };
  }

  callBegan(call: GuestCall, parent: Request): void {
    if (parent.children.length >= USUAL_CHILDREN || !this.#addChild(parent, call)) parent.omitted++;
  }

  callEnded(call: GuestCall, parent: Request | "overloaded" | undefined): void {
    if (parent === "overloaded") {
      if (this.#unplaced.push(call) >= 2 * MAXIMUM_UNPLACED) this.#unplaced = this.#unplaced.slice(MAXIMUM_UNPLACED);
      return;
    }
    const reason = reasonToKeep(call);
    if (reason === undefined) return;
    if (parent === undefined || hasLeftBehind(parent, call)) {
      if (this.#admits(reason, call.endMs))
        this.#options.onTree({ root: readCallOf(call, call.endMs), children: [], omitted: 0 });
    } else if (parent.omitted > 0 && parent.children.length < MAXIMUM_CHILDREN && !parent.children.includes(call)) {
      // The budget has the request only while it is open.
      if (parent.call.outcome === "open" && this.#addChild(parent, call)) parent.omitted--;
    }
  }

  callDropped(call: GuestCall, parent: Request): void {
    const index = parent.children.lastIndexOf(call);
    if (index >= 0) parent.children.splice(index, 1);
    else parent.omitted--;
  }

  requestDropped(request: Request): void {
    this.#release(request);
  }

  requestEnded(request: Request): void {
    const { call, children } = request;
    const isSampled = call.trace?.sampled === true;
    const reason = isSampled ? "wanted" : (reasonToKeep(call) ?? (children.some(isFailed) ? "failed" : undefined));
    if (reason === undefined || !this.#admits(reason, call.endMs)) return this.#remember(request);
    request.meanwhile = this.#takeMeanwhile(call);
    // A guest may have passed on the context that it got itself, as a web server does. Its claim has the nearer span.
    if (isSampled && call.connection.owner.link.peerKind !== "guest") request.parent = call.trace;
    this.#hold(request);
  }

  /** Nothing happens if the VM did not get the call, because another member of the service did. */
  claim(claim: CallClaim, nowMs: number): void {
    if (this.#claims.length < MAXIMUM_CLAIMS) this.#claims.push({ claim, arrivalMs: nowMs });
  }

  /** @param nowMs all packets until this time have been read */
  advance(nowMs: number): void {
    this.#nowMs = Math.max(this.#nowMs, nowMs);
    this.#claims = this.#claims.filter(({ claim, arrivalMs }) => {
      const ageMs = nowMs - arrivalMs;
      return ageMs < CLAIM_DELAY_MS || (!this.#grant(claim) && ageMs < CLAIM_PATIENCE_MS);
    });
    const [due, waiting] = [
      this.#held.filter((one) => isDue(one, nowMs)),
      this.#held.filter((one) => !isDue(one, nowMs)),
    ];
    this.#held = waiting;
    for (const request of due) this.#report(request);
    this.#options.recent.forget(({ call }) => nowMs - call.endMs > claimWaitMs.guest);
  }

  /** Reports what is held, and returns the memory to the budget. */
  close(): void {
    for (const request of this.#held.splice(0)) this.#report(request);
    this.#options.recent.close();
  }

  #admits(reason: keyof typeof treeLimits, nowMs: number): boolean {
    this.#nowMs = Math.max(this.#nowMs, nowMs);
    const isAdmitted = this.#allowances[reason].take();
    if (!isAdmitted) this.#options.onDropped();
    return isAdmitted;
  }

  #hold(request: Request): void {
    if (this.#held.length >= MAXIMUM_HELD || isDue(request, request.call.endMs)) this.#report(request);
    else this.#held.push(request);
  }

  #remember(request: Request): void {
    this.#release(request);
    this.#options.recent.add(request, REQUEST_BYTES + request.children.length * CHILD_BYTES);
  }

  #addChild(request: Request, call: GuestCall): boolean {
    if (!this.#options.budget.take(CHILD_BYTES)) return false;
    request.heldBytes += CHILD_BYTES;
    request.children.push(call);
    return true;
  }

  #release(request: Request): void {
    this.#options.budget.release(request.heldBytes);
    request.heldBytes = 0;
  }

  #grant(claim: CallClaim): boolean {
    let best: Request | undefined;
    let leastMs = Infinity;
    for (const requests of [this.#held, this.#options.recent.items]) {
      for (const request of requests) {
        const distanceMs = request.parent === undefined ? distanceOf(claim, request.call) : Infinity;
        if (distanceMs < leastMs) [best, leastMs] = [request, distanceMs];
      }
    }
    if (best === undefined) return false;
    best.parent = { traceId: claim.traceId, spanId: claim.spanId, sampled: true };
    if (!this.#held.includes(best) && this.#admits("wanted", this.#nowMs)) this.#hold(best);
    return true;
  }

  /** Each call goes to one request, so that it appears once. */
  #takeMeanwhile({ startMs, endMs }: GuestCall): readonly GuestCall[] {
    const within = this.#unplaced.filter((call) => call.startMs >= startMs && call.endMs <= endMs);
    // The calls of other requests are only worth their space if they could explain this one.
    const [longest, ...others] = within.toSorted((one, other) => durationOf(other) - durationOf(one));
    if (longest === undefined) return [];
    const taken = [longest, ...others.filter((call) => reasonToKeep(call) !== "slow")].slice(0, MAXIMUM_MEANWHILE);
    this.#unplaced = this.#unplaced.filter((call) => !taken.includes(call));
    return taken;
  }

  #report(request: Request): void {
    this.#release(request);
    const { call: root, children, meanwhile, omitted, parent } = request;
    const kindOf = ({ trace }: GuestCall) => (trace && trace.traceId === root.trace?.traceId ? "exact" : "guessed");
    const own = children.filter((call) => !hasLeftBehind(request, call));
    const context = parent ?? (root.trace?.sampled === true ? root.trace : undefined);
    this.#options.onTree({
      parent: context && { traceId: context.traceId, spanId: context.spanId, sampled: true },
      isSampled: root.trace?.sampled,
      root: readCallOf(root, this.#nowMs),
      children: [
        ...own.map((call) => readCallOf(call, this.#nowMs, kindOf(call))),
        ...meanwhile.map((call) => readCallOf(call, this.#nowMs, "meanwhile")),
      ],
      omitted,
    });
  }
}

const durationOf = ({ startMs, endMs }: GuestCall): number => endMs - startMs;

function isFailed(call: GuestCall): boolean {
  const hasLeftEarly = call.outcome === "aborted" && call.connection.owner.link.side === "server";
  return isFailure(call) && !call.isBlocking && !(hasLeftEarly && durationOf(call) < PATIENCE_MS);
}

function reasonToKeep(call: GuestCall): "failed" | "slow" | undefined {
  if (isFailed(call)) return "failed";
  return durationOf(call) >= SLOW_REQUEST_MS && !call.isBlocking ? "slow" : undefined;
}

/** Such a call gets a trace of its own if it is slow or fails, because the trace of its request would not have it. */
function hasLeftBehind({ call: root }: Request, call: GuestCall): boolean {
  if (root.isBlocking) return reasonToKeep(call) !== undefined;
  const hasWaited = root.outcome === "open" || (root.outcome === "aborted" && isFailed(root));
  return !hasWaited && (call.outcome === "open" || call.endMs > root.endMs);
}

function isDue({ call, parent, openCalls }: Request, nowMs: number): boolean {
  const waitedMs = nowMs - call.endMs;
  if (call.outcome === "aborted" && openCalls > 0) return waitedMs >= OPEN_CALL_WAIT_MS;
  return parent !== undefined || waitedMs >= claimWaitMs[call.connection.owner.link.peerKind];
}

/** Infinity: the claim is not about this request. */
function distanceOf(claim: CallClaim, call: GuestCall): number {
  const { connection, shape, status } = call;
  if (claim.clientPort !== 0 && claim.clientPort !== connection.client.port) return Infinity;
  const apartMs = Math.abs(claim.startTimeMs - call.startMs);
  if (claim.clientAddress !== connection.owner.link.peer || apartMs > CLOCK_ERROR_MS + claim.durationMs)
    return Infinity;
  const isHttp = shape.protocol !== "grpc";
  if (isHttp && claim.method !== "" && claim.method !== shape.operation) return Infinity;
  if (isHttp && claim.status !== "" && status !== undefined && claim.status !== status) return Infinity;
  // A server may go on with a request that its client has given up.
  if (claim.status !== "" && durationOf(call) > claim.durationMs + LATE_END_MS) return Infinity;
  return apartMs + Math.abs(claim.durationMs - durationOf(call));
}

function readCallOf(call: GuestCall, nowMs: number, parentKind?: ReadCall["parentKind"]): ReadCall {
  const { startMs: startTimeMs, path, returnedRows } = call;
  const { client, database, protocolVersion } = call.connection;
  const endTimeMs = Math.max(startTimeMs, call.outcome === "open" ? nowMs : call.endMs);
  const details = { clientPort: client.port, path, returnedRows, database, protocolVersion, parentKind };
  return { ...factsOf(call), startTimeMs, endTimeMs, ...details };
}
