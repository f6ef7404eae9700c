/**
 * The HTTP/2 connection that all gRPC exports of one signal share. It is opened on demand, with a new name lookup. It
 * is replaced when it ends, when the server asks for it (GOAWAY), or when a caller got no response: a host can
 * disappear silently, and its name may then have another address.
 *
 *   none ─→ connecting ─→ open ─→ replaced or closed
 */
import { connect, type ClientHttp2Session } from "node:http2";
import { unlessAborted } from "#base/waiting.ts";
import { openSocket, openTls } from "./connection.ts";
import { type Destination, originOf } from "./destination.ts";

export interface Http2Connection {
  /** @throws the connection's error; the signal's reason */
  session(signal: AbortSignal): Promise<ClientHttp2Session>;
  /** The next request uses a new connection. Responses on this one are still received. */
  replace(session: ClientHttp2Session): void;
  /** Closes everything, including connection attempts. */
  close(): void;
}

/** Longer than any handshake. Without it, a network that drops packets would block for minutes. */
const CONNECT_TIMEOUT_MS = 10_000;

export function createHttp2Connection(destination: Destination): Http2Connection {
  const closed = new AbortController();
  const sessions = new Set<ClientHttp2Session>();
  let current: ClientHttp2Session | undefined;
  let connecting: Promise<ClientHttp2Session> | undefined;

  async function open(): Promise<ClientHttp2Session> {
    const timeoutMs = Math.min(CONNECT_TIMEOUT_MS, destination.timeoutMs);
    const signal = AbortSignal.any([closed.signal, AbortSignal.timeout(timeoutMs)]);
    const socket = destination.secure
      ? await openTls(destination, { applications: ["h2"], verify: true }, signal)
      : await openSocket(destination, signal);
    const session = connect(originOf(destination), { createConnection: () => socket });
    sessions.add(session);
    session.once("close", () => {
      sessions.delete(session);
      socket.destroy();
    });
    // Only an HTTP/2 server sends its settings.
    try {
      await unlessAborted(settingsOf(session), signal);
    } catch (error) {
      session.destroy();
      throw error;
    }
    // An idle connection must not keep the process alive.
    session.unref();
    current = session;
    return session;
  }

  return {
    session(signal) {
      if (current !== undefined && !current.closed && !current.destroyed) return Promise.resolve(current);
      connecting ??= open().finally(() => (connecting = undefined));
      return unlessAborted(connecting, signal);
    },
    replace(session) {
      if (current === session) current = undefined;
      session.close();
      // If the host is gone, a graceful close would never finish.
      setTimeout(() => session.destroy(), destination.timeoutMs).unref();
    },
    close() {
      closed.abort();
      for (const session of sessions) session.destroy();
    },
  };
}

function settingsOf(session: ClientHttp2Session): Promise<void> {
  return new Promise((resolve, reject) => {
    session.once("remoteSettings", () => resolve());
    // Later errors also end the streams, which report them.
    session.on("error", reject);
    session.once("close", () => reject(Object.assign(new Error("socket hang up"), { code: "ECONNRESET" })));
  });
}
