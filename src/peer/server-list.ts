/** The servers that this node knows, and the one in use. */
import { BlixardError, type ErrorCode } from "#base/errors.ts";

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

export class ServerList {
  /** The addresses have the form `host:port`. */
  all: readonly string[] = [];
  current = "";
  #tenure = new AbortController();
  readonly #trusted = new Map<string, AbortController>();

  /** @param known at least one */
  constructor(known: readonly string[]) {
    this.update(known);
  }

  /** Aborted when another server is selected. */
  get whileCurrent(): AbortSignal {
    return this.#tenure.signal;
  }

  /**
   * Aborted when this server has failed and another one is selected. Its connection stays open: consoles and imports need
   * no quorum, and pings detect a lost peer.
   */
  untilGivenUp(server: string): AbortSignal {
    return this.#trusted.getOrInsertComputed(server, () => new AbortController()).signal;
  }

  /** Uses this one of the servers from now on. */
  select(server: string): void {
    if (server === this.current) return;
    this.current = server;
    this.#tenure.abort(new BlixardError("CANCELLED", "this node now uses another server"));
    this.#tenure = new AbortController();
  }

  /** Sets the servers of the cluster. An empty list is ignored. */
  update(servers: readonly string[]): void {
    const [first] = servers;
    if (first === undefined) return;
    this.all = [...servers];
    if (!servers.includes(this.current)) this.select(first);
  }

  /**
   * Selects the next server if a call's error is a problem of the server. Returns the error.
   * @param isOwnCall the node called for itself, not for a user. If its certificate is refused, the server's clock may be
   * wrong
   */
  judge(server: string, error: BlixardError, isOwnCall = false): BlixardError {
    const isTrouble = TROUBLE.has(error.code) || (isOwnCall && error.code === "CERTIFICATE_INVALID");
    if (server !== this.current || !isTrouble) return error;
    const next = this.all[(this.all.indexOf(server) + 1) % this.all.length] ?? server;
    // Without another server, its other calls may still succeed: it can be slow only for a moment.
    if (next === server) return error;
    this.#trusted.get(server)?.abort(new BlixardError("NODE_UNREACHABLE", "the server has failed", { cause: error }));
    this.#trusted.delete(server);
    this.select(next);
    return error;
  }
}
