/** The calls in progress, and the reasons to end them early: a shutdown, a change of role, or revoked access. */
import { BlixardError } from "#base/errors.ts";
import { FORMER_SERVER_MS } from "#model/cluster/consensus.ts";
import { type Call, isStream } from "./call.ts";

export class ActiveCalls {
  /** New calls must be refused. */
  isDraining = false;
  /** The promises resolve when the calls have ended. */
  readonly #active = new Map<Call, Promise<void>>();
  /** Calls that began before the routes were last replaced. */
  readonly #outlasting = new WeakSet<Call>();

  /** @param served resolves when the call has ended */
  add(call: Call, served: Promise<void>): void {
    const forgotten = served.finally(() => this.#active.delete(call));
    this.#active.set(call, forgotten);
  }

  /** Waits for the calls of replaced routes, and ends the streams among them that only a server can continue. */
  async outlast(forwardedPaths: ReadonlySet<string>): Promise<void> {
    // Health checks and reflection use no part of the node, and a load balancer's watch never ends.
    const earlier = [...this.#active].filter(([{ rpcMethod }]) => rpcMethod.startsWith("blixard."));
    for (const [call] of earlier) {
      const isForServer = call.rules.requiredRole === "node" && forwardedPaths.has(`/${call.rpcMethod}`);
      if (isForServer && isStream(call.method)) call.abort.abort(noLongerServer());
    }
    // Otherwise, one open watch would keep the store client and the cache of every later period as a server.
    const replaced = earlier.filter(([call]) => !this.#outlasting.has(call));
    for (const [call] of replaced) this.#outlasting.add(call);
    // A former server loses the store after a while. Its watches would then fall silent, so their callers must move on.
    const endWatches = (): void => {
      for (const [{ method, rules, rpcMethod, abort }] of replaced) {
        const follows = method?.methodKind === "server_streaming" && !rules.slow && rules.requiredRole !== "public";
        if (follows && forwardedPaths.has(`/${rpcMethod}`)) abort.abort(noLongerServer());
      }
    };
    const timer = setTimeout(endWatches, FORMER_SERVER_MS).unref();
    await Promise.all(replaced.map(([, served]) => served));
    clearTimeout(timer);
  }

  /** Ends streams that would not end by themselves. */
  drain(): void {
    this.isDraining = true;
    for (const call of this.#active.keys()) {
      const kind = call.method?.methodKind;
      if (kind === "server_streaming" || kind === "bidi_streaming" || call.rules.unrepeatable)
        call.abort.abort(shuttingDown());
    }
  }

  /** Ends calls that would be refused now. Short ones whose handler runs end normally: one may be the change itself. */
  recheckCallers(): void {
    for (const call of this.#active.keys()) {
      const lasts = isStream(call.method) || call.rules.unrepeatable || call.rules.slow || !call.reachedHandler;
      const refusal = call.refusal === undefined && lasts ? call.recheck() : undefined;
      if (refusal !== undefined) call.abort.abort(refusal.error);
    }
  }

  abort(): void {
    for (const call of this.#active.keys()) call.abort.abort(shuttingDown());
  }

  /** Resolves when the present calls have ended. */
  async idle(): Promise<void> {
    await Promise.all(this.#active.values());
  }
}

export const shuttingDown = (): BlixardError =>
  new BlixardError("SHUTTING_DOWN", "the node is shutting down", { hint: "Try again when it is back." });

const noLongerServer = (): BlixardError =>
  new BlixardError("SHUTTING_DOWN", "the node is no longer a server", { hint: "Call another server." });
