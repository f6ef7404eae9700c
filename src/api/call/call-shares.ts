/**
 * Limits concurrent calls. The Unix socket, authenticated TCP callers and unauthenticated callers have separate slots,
 * so that they cannot displace each other. Users, their projects and the addresses of strangers get a share of these.
 *
 *   unix socket │ TCP: known callers │ TCP: strangers (they may log in, and ask for the node's health)
 *       1       │         1          │         1/8           of the configured number
 *
 * Each node of the cluster has its own slots, because every node keeps a few streams open, and there may be a thousand.
 */
import type { DescMethod } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import { createShares, holderOfAddress, type Shares } from "#base/shares.ts";
import { describePrincipal, hasRole, ownProjects } from "#model/access/principal.ts";
import { type Caller, isStream, type Refusal } from "./call.ts";
import { carriesGuestTraffic } from "./guest-traffic.ts";

export interface CallShareLimits {
  /** Maximum number of calls of one kind of callers, including streams. */
  readonly maximumCalls: number;
  /** Maximum number of streaming calls among them. */
  readonly maximumStreamingCalls: number;
}

interface Place extends CallShareLimits {
  /** Errors use this name for the callers who share the slots. */
  readonly name: string;
  /** The holders are passed to `Shares.take`. */
  readonly holders?: readonly string[];
}

export const STRANGERS_PART = 1 / 8;
const nodeLimits: CallShareLimits = { maximumCalls: 256, maximumStreamingCalls: 128 };

/** Returns a function that reserves a slot for a call, or says why there is none. Dispose of a slot to release it. */
export function createCallShares(limits: CallShareLimits) {
  /** Only administrators add nodes, so this stays small. */
  const places = new Map<string, { readonly calls: Shares; readonly streams: Shares }>();

  return (caller: Caller, address: string | undefined, method: DescMethod | undefined): Disposable | Refusal => {
    // A server passes on the commands, files and logs of its users. These must not displace its own calls.
    const isForGuest = carriesGuestTraffic(method);
    const { name, holders = [], maximumCalls, maximumStreamingCalls } = placeOf(caller, address, limits, isForGuest);
    const { calls, streams } = places.getOrInsertComputed(name, () => ({
      calls: createShares(maximumCalls),
      streams: createShares(maximumStreamingCalls),
    }));
    const call = calls.take(...holders);
    if (call === undefined) return tooMany("calls", holders.at(-1) ?? name);
    if (!isStream(method)) return call;
    const stream = streams.take(...holders);
    const release = (): void => [call, stream].forEach((slot) => slot?.[Symbol.dispose]());
    if (stream !== undefined) return { [Symbol.dispose]: release };
    release();
    return tooMany("streams", holders.at(-1) ?? name);
  };
}

function placeOf(caller: Caller, address: string | undefined, limits: CallShareLimits, isForGuest: boolean): Place {
  const { listener, principal } = caller;
  if (listener === "unix") return { name: "the unix socket", ...limits };
  const name = describePrincipal(principal);
  if (principal.kind === "anonymous") {
    const partOf = (maximum: number): number => Math.max(1, Math.floor(maximum * STRANGERS_PART));
    return {
      name: "callers without credentials",
      holders: [`callers without credentials from ${holderOfAddress(address)}`],
      maximumCalls: partOf(limits.maximumCalls),
      maximumStreamingCalls: partOf(limits.maximumStreamingCalls),
    };
  }
  if (principal.kind === "node") {
    // That server has shared its calls out already. Each of them may be a stream here, as `RunCommand` is.
    const { maximumCalls } = limits;
    if (isForGuest) return { name: `the users of ${name}`, maximumCalls, maximumStreamingCalls: maximumCalls };
    return { name, ...nodeLimits };
  }
  if (principal.kind !== "user") return { name: "TCP", ...limits };
  // The project of a call is only known after its request was read, so a user counts for all of their projects.
  const projects = hasRole(principal, "viewer") ? [] : [`projects ${ownProjects(principal).join()}`];
  return { name: "TCP", ...limits, holders: [...projects, name] };
}

function tooMany(what: string, whose: string): Refusal {
  const error = new BlixardError("TOO_MANY_REQUESTS", `the node has no room for more ${what} of ${whose}`, {
    hint: "Try again later, or end calls that you no longer need.",
  });
  return { reason: "overload", error };
}
