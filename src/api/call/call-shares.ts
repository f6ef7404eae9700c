/**
 * Limits concurrent calls. The Unix socket, authenticated TCP callers and unauthenticated callers have separate shares,
 * so that they cannot displace each other. Within a share for many users, one user gets at most half.
 *
 *   unix socket │ TCP: known callers │ TCP: strangers (they may ask for the node's health alone)
 *       1       │         1          │         1/8           of the configured number
 *
 * Each node of the cluster has its own share, because every node keeps a few streams open, and there may be a thousand.
 */
import { BlixardError } from "#base/errors.ts";
import { describePrincipal } from "#model/access/principal.ts";
import type { Caller } from "./call.ts";

export interface CallShareLimits {
  /** Maximum number of calls in a full share, including streams. */
  readonly maximumCalls: number;
  /** Maximum number of streaming calls in it. */
  readonly maximumStreamingCalls: number;
}

export interface CallShares {
  /**
   * Reserves a slot for a call. Dispose of the result to release it.
   * @param isForGuest a server passes on a command or a file of one of its users. These must not displace its own calls
   * @throws BlixardError TOO_MANY_REQUESTS
   */
  enter(caller: Caller, isStream: boolean, isForGuest?: boolean): Disposable;
}

interface Share extends CallShareLimits {
  /** Name of the users, for messages. */
  readonly name: string;
}

const STRANGERS_PART = 1 / 8;
const USER_PART = 1 / 2;
const nodeShare: CallShareLimits = { maximumCalls: 256, maximumStreamingCalls: 128 };

export function createCallShares(limits: CallShareLimits): CallShares {
  /** Number of calls by share and kind. Entries are removed at 0. */
  const counts = new Map<string, number>();

  function add(key: string, change: number): void {
    const count = (counts.get(key) ?? 0) + change;
    if (count === 0) counts.delete(key);
    else counts.set(key, count);
  }

  return {
    enter(caller, isStream, isForGuest = false) {
      const keys: string[] = [];
      for (const { name, maximumCalls, maximumStreamingCalls } of sharesOf(caller, limits, isForGuest)) {
        const kinds: [string, number][] = [[`calls of ${name}`, maximumCalls]];
        if (isStream) kinds.push([`streams of ${name}`, maximumStreamingCalls]);
        for (const [key, maximum] of kinds) {
          if ((counts.get(key) ?? 0) >= maximum) throw tooMany(key, counts.get(key));
          keys.push(key);
        }
      }
      for (const key of keys) add(key, 1);
      return { [Symbol.dispose]: () => keys.splice(0).forEach((key) => add(key, -1)) };
    },
  };
}

function sharesOf({ listener, principal }: Caller, limits: CallShareLimits, isForGuest: boolean): readonly Share[] {
  if (listener === "unix") return [{ name: "the unix socket", ...limits }];
  if (principal.kind === "anonymous") {
    return [{ name: "callers without credentials", ...partOf(limits, STRANGERS_PART) }];
  }
  const name = describePrincipal(principal);
  if (principal.kind === "node")
    return [isForGuest ? { name: `the users of ${name}`, ...limits } : { name, ...nodeShare }];
  const all = { name: "TCP", ...limits };
  return principal.kind === "user" ? [all, { name, ...partOf(limits, USER_PART) }] : [all];
}

function partOf({ maximumCalls, maximumStreamingCalls }: CallShareLimits, part: number): CallShareLimits {
  const share = (maximum: number): number => Math.max(1, Math.floor(maximum * part));
  return { maximumCalls: share(maximumCalls), maximumStreamingCalls: share(maximumStreamingCalls) };
}

function tooMany(what: string, count = 0): BlixardError {
  return new BlixardError("TOO_MANY_REQUESTS", `the node already serves ${count} ${what}`, {
    hint: "Try again later, or end calls that you no longer need.",
  });
}
