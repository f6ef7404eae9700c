/** What the reader remembers about the connections of one VM. Pure. */
import type { Call, CallShape } from "#calls/call.ts";
import type { ReadFacts } from "../messages.ts";

/** All connections of a VM that have the same role, other end and server port. */
export interface Link {
  readonly side: ReadFacts["side"];
  /** The address of the other end. It is empty for all the ends that had no room. */
  readonly peer: string;
  readonly port: number;
  /** `node` is the proxy of any node. */
  readonly peerKind: "guest" | "node" | "outside";
  /** The calls since the last report. */
  readonly rows: Map<CallShape | undefined, Row>;
  readonly pool: PoolHabits;
}

/** Calls with the same shape and different results form a list. */
export interface Row {
  /** The first call of the row. */
  readonly example: GuestCall;
  readonly next: Row | undefined;
  readonly durations: number[];
  calls: number;
  durationSumMs: number;
  longestMs: number;
}

/** Describes how a program uses the connections of a link. The rates are moving averages, from 0 to 1. */
export interface PoolHabits {
  /** Undefined: it is in use again. */
  lastFreed: Owner | undefined;
  /** A request has changed its connection between two calls. */
  changeRate: number;
  /** One of several requests has used the connection that was freed last. */
  reuseRate: number;
}

/** The decoder keeps one for each connection. */
export interface Owner {
  readonly link: Link;
  /** The number of the request that has used it last. */
  lastRequest: number;
  /** Its last call had no request. */
  isBackground: boolean;
}

export type GuestCall = Call<Owner>;

export function createLink(facts: Pick<Link, "side" | "peer" | "port" | "peerKind">): Link {
  const { side, peer, port, peerKind } = facts;
  return { side, peer, port, peerKind, rows: new Map(), pool: { lastFreed: undefined, changeRate: 0, reuseRate: 1 } };
}

/** A client chooses the name freely, so it counts only where the node knows no better one. */
export function serverNameOf({ connection }: GuestCall): string | undefined {
  const { side, peerKind } = connection.owner.link;
  return side === "client" && peerKind !== "guest" ? connection.serverName : undefined;
}

export function factsOf(call: GuestCall): ReadFacts {
  const { shape, outcome, status, errorType, connection } = call;
  const { side, peer, port } = connection.owner.link;
  const { protocol, operation, text, summary, target } = shape;
  const result =
    outcome === "open" ? ({ outcome: "aborted", errorType: "unfinished" } as const) : { outcome, errorType };
  const ends = { side, peer, port, serverName: serverNameOf(call), system: connection.system };
  return { ...ends, protocol, operation, text, summary, target, status, ...result };
}
