/** The servers that this node knows, and the one in use. */
import { BlixardError, type ErrorCode } from "#base/errors.ts";

export interface ServerList {
  /** `host:port` */
  readonly current: string;
  readonly all: readonly string[];
  /** Aborted when another server is selected. */
  readonly whileCurrent: AbortSignal;
  /**
   * Aborted when this server has failed and another one is selected. Its connection stays open: consoles and imports need
   * no quorum, and pings detect a lost peer.
   */
  untilGivenUp(server: string): AbortSignal;
  /** Uses this one of the servers from now on. */
  select(server: string): void;
  /** Sets the servers of the cluster. An empty list is ignored. */
  update(servers: readonly string[]): void;
  /**
   * Selects the next server if a call's error is a problem of the server. Returns the error.
   * @param isOwnCall the node called for itself, not for a user. If its certificate is refused, the server's clock may be
   * wrong. Default false
   */
  judge(server: string, error: BlixardError, isOwnCall?: boolean): BlixardError;
}

/** Errors for which another server may work. */
const TROUBLE: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "NODE_UNREACHABLE",
  "DEADLINE_EXCEEDED",
  "SHUTTING_DOWN",
  "STORE_UNAVAILABLE",
  "QUORUM_LOST",
  "STORE_OUTCOME_UNKNOWN",
  "TOO_MANY_REQUESTS",
  "UNIMPLEMENTED",
  "INTERNAL",
]);

/** @param known at least one */
export function createServerList(known: readonly string[]): ServerList {
  let all = [...known];
  let current = firstOf(all);
  let tenure = new AbortController();
  const trusted = new Map<string, AbortController>();

  function turnTo(server: string): void {
    if (server === current) return;
    current = server;
    tenure.abort(new BlixardError("CANCELLED", "this node now uses another server"));
    tenure = new AbortController();
  }

  return {
    get current() {
      return current;
    },
    get all() {
      return all;
    },
    get whileCurrent() {
      return tenure.signal;
    },
    update(servers) {
      if (servers.length === 0) return;
      all = [...servers];
      if (!all.includes(current)) turnTo(firstOf(all));
    },
    select: turnTo,
    untilGivenUp: (server) => trusted.getOrInsertComputed(server, () => new AbortController()).signal,
    judge(server, error, isOwnCall = false) {
      const isTrouble = TROUBLE.has(error.code) || (isOwnCall && error.code === "CERTIFICATE_INVALID");
      if (server === current && isTrouble) {
        const next = all[(all.indexOf(server) + 1) % all.length] ?? current;
        // Without another server, its other calls may still succeed: it can be slow only for a moment.
        if (next === server) return error;
        trusted.get(server)?.abort(new BlixardError("NODE_UNREACHABLE", "the server has failed", { cause: error }));
        trusted.delete(server);
        turnTo(next);
      }
      return error;
    },
  };
}

function firstOf(servers: readonly string[]): string {
  const [first] = servers;
  if (first === undefined) throw new BlixardError("INTERNAL", "the list of servers is empty");
  return first;
}
