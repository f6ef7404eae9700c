/**
 * The client's connections, by gRPC. A program may run for weeks, so after a broken call, the next one finds the node
 * again: it may have restarted, or another server may answer.
 */
import { setTimeout as delay } from "node:timers/promises";
import { createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { BlixardError, isPassing } from "#base/errors.ts";
import { backoffMs, succeeds, unlessAborted } from "#base/waiting.ts";
import { findNode } from "#cli/client/find-node.ts";
import { renewLogin } from "#cli/client/renew-login.ts";
import { fillProject } from "#view/project-field.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { traceHeaders } from "./caller-trace.ts";
import { createRoutes, readLoginAgain } from "./routes.ts";
import type { CallOptions, ConnectOptions } from "./types.ts";

export interface Connection {
  /** The caller must end it. */
  begin(options: CallOptions): Promise<Call>;
  /** Runs `work` as one call. @throws BlixardError; the signal's reason */
  once<T>(options: CallOptions, work: (call: Call) => Promise<T>): Promise<T>;
  /** Runs `work` as `once` does, and repeats it while a node restarts or the servers choose a leader. */
  repeating<T>(options: CallOptions, work: (call: Call) => Promise<T>): Promise<T>;
  /** The next call begins on a new connection, to another server if the login has one that answers. */
  changeServer(): void;
  close(): void;
}

export interface VmConnection {
  readonly connection: Connection;
  /** The ID of the VM. */
  readonly vm: string;
}

export interface Call {
  readonly transport: Transport;
  /** The options for Connect. The signal is aborted when the call has ended. */
  readonly options: { readonly signal: AbortSignal; readonly headers: Record<string, string> };
  /** Converts an error of this call to the error to throw. */
  explain(error: unknown): unknown;
  end(): void;
}

const MAXIMUM_MESSAGE_BYTES = 64 * 2 ** 20;
const MAXIMUM_ATTEMPTS = 7;
const RENEWAL_INTERVAL_MS = 3_600_000;
const RETRY = { initialMs: 200, maximumMs: 5000 };

export async function openConnection(settings: ConnectOptions): Promise<Connection> {
  // The host is read once, so that a later `blixard context use` or `chdir` does not select another cluster.
  const host = { environment: { ...process.env }, workingDirectory: process.cwd() };
  const first = await findNode(settings, host);
  const closed = new AbortController();
  const calls = new Set<AbortController>();
  const routes = createRoutes(first, host, closed.signal);
  let renewalTimeMs = 0;

  /** A program may be the only user of its login. Never rejects: a login that fails shows in the call itself. */
  async function renewIfDue(): Promise<void> {
    if (first.kind !== "cluster" || Date.now() < renewalTimeMs) return;
    renewalTimeMs = Date.now() + RENEWAL_INTERVAL_MS;
    const renew = async ({ transport }: Call): Promise<void> => {
      const login = await readLoginAgain(first, host);
      const isRenewed = await renewLogin((service) => createClient(service, transport), login, {
        ...host,
        now: Date.now,
      });
      // The next connection has the new certificate.
      if (isRenewed) routes.forget();
    };
    await succeeds(once({}, renew));
  }

  async function begin({ signal, traceparent = settings.traceparent }: CallOptions): Promise<Call> {
    const headers = traceHeaders(traceparent, host.environment);
    if (first.kind === "tcp" && first.token !== undefined) headers["authorization"] = `Bearer ${first.token.reveal()}`;
    await unlessAborted(renewIfDue(), signal);
    const used = routes.current();
    const { baseUrl, pool, signers = [] } = await unlessAborted(used, signal);
    for (const each of [signal, closed.signal]) each?.throwIfAborted();
    const ended = new AbortController();
    const end = (): void => ended.abort();
    calls.add(ended);
    signal?.addEventListener("abort", end);
    ended.signal.addEventListener("abort", () => {
      calls.delete(ended);
      signal?.removeEventListener("abort", end);
    });
    function explain(error: unknown): unknown {
      const cause = [signal, closed.signal].find((each) => each?.aborted);
      if (cause !== undefined) return cause.reason;
      if (ended.signal.aborted) return new BlixardError("CANCELLED", "the call was ended");
      const failure = fromRpcError(error);
      if (isPassing(failure) || failure.code === "CERTIFICATE_INVALID") routes.forget(used);
      return failure;
    }
    const transport = createGrpcTransport({
      baseUrl,
      sessionManager: pool.take(ended.signal),
      readMaxBytes: MAXIMUM_MESSAGE_BYTES,
      // Nodes are usually near, so compression costs more than it saves.
      acceptCompression: [],
      interceptors: [...(first.project === undefined ? [] : [fillProject(first.project)]), ...signers],
    });
    return { transport, options: { signal: ended.signal, headers }, explain, end };
  }

  async function once<T>(options: CallOptions, work: (call: Call) => Promise<T>): Promise<T> {
    const call = await begin(options);
    try {
      return await work(call);
    } catch (error) {
      throw call.explain(error);
    } finally {
      call.end();
    }
  }

  return {
    begin,
    once,
    async repeating(options, work) {
      for (let failures = 0; ; failures++) {
        try {
          return await once(options, work);
        } catch (error) {
          const mayPass = error instanceof BlixardError && (isPassing(error) || error.code === "STORE_OUTCOME_UNKNOWN");
          if (!mayPass || failures + 1 === MAXIMUM_ATTEMPTS) throw error;
          await unlessAborted(delay(backoffMs(failures, RETRY, Math.random)), options.signal);
        }
      }
    },
    changeServer: routes.changeServer,
    close() {
      closed.abort(new BlixardError("CANCELLED", "the client was closed", { hint: "Call `connect` again." }));
      for (const call of calls) call.abort();
      routes.close();
    },
  };
}
