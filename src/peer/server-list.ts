/** The servers that this node knows, and the one in use. */
import { BlixardError, type ErrorCode } from "#base/errors.ts";

export interface ServerList {
  /** `host:port` */
  readonly current: string;
  readonly all: readonly string[];
  /** Aborted when another server is selected. */
  readonly whileCurrent: AbortSignal;
  /** Sets the servers of the cluster. An empty list is ignored. */
  update(servers: readonly string[]): void;
  /**
   * Selects the next server if a call's error is a problem of the server. Returns the error.
   * @param isOwnCall the node called for itself, not for a user. If its certificate is refused, the server's clock may be
   * wrong. Default false
   */
  judge(server: string, error: BlixardError, isOwnCall?: boolean): BlixardError;
}

export interface ServerListOptions {
  /** At least one. */
  readonly servers: readonly string[];
  readonly onChanged: (servers: readonly string[]) => void;
  /** Called for a server that failed when another one is selected, to close its connection. */
  readonly onGivenUp: (server: string) => void;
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

export function createServerList(options: ServerListOptions): ServerList {
  let all = [...options.servers];
  let current = firstOf(all);
  let tenure = new AbortController();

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
      if (servers.length === 0 || sameMembers(servers, all)) return;
      all = [...servers];
      if (!all.includes(current)) turnTo(firstOf(all));
      options.onChanged(all);
    },
    judge(server, error, isOwnCall = false) {
      const isTrouble = TROUBLE.has(error.code) || (isOwnCall && error.code === "CERTIFICATE_INVALID");
      if (server === current && isTrouble) {
        const next = all[(all.indexOf(server) + 1) % all.length] ?? current;
        // Without another server, its other calls may still succeed: it can be slow only for a moment.
        if (next === server) return error;
        options.onGivenUp(server);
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

function sameMembers(left: readonly string[], right: readonly string[]): boolean {
  return left.length === right.length && new Set(left).symmetricDifference(new Set(right)).size === 0;
}
