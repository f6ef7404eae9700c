/** Finds the server for the client's calls, and keeps the connections to it until a call fails. */
import { connect, type Socket } from "node:net";
import type { Interceptor } from "@connectrpc/connect";
import { Http2SessionManager } from "@connectrpc/connect-node";
import { avoidServer, connectToCluster } from "#cli/client/cluster-socket.ts";
import { findNode, type FindNodeHost, type NodeAddress } from "#cli/client/find-node.ts";
import { type CallPool, createCallPool } from "#peer/call-pool.ts";

interface Route {
  readonly baseUrl: string;
  readonly pool: CallPool;
  /** They sign the calls of a login. */
  readonly signers?: readonly Interceptor[];
}

type Login = NodeAddress & { readonly kind: "cluster" };

/** A node allows more, so no call begins on a connection that the node is just closing. */
const IDLE_TIMEOUT_MS = 60_000;
const WINDOW_BYTES = 2 ** 20;

export function createRoutes(address: NodeAddress, host: FindNodeHost, closed: AbortSignal) {
  let route: Promise<Route> | undefined;
  /** Servers of a login, as `host:port`. */
  let connected: string | undefined;
  let avoided: string | undefined;

  async function findRoute(): Promise<Route> {
    if (address.kind === "unix") return routeTo("http://localhost", () => connect(address.path));
    if (address.kind === "tcp") {
      const { hostname, port } = new URL(address.url);
      const open = (): Socket =>
        connect({ host: hostname.replace(/^\[|\]$/g, ""), port: Number(port || 80), noDelay: true });
      return routeTo(address.url, open);
    }
    const cluster = avoidServer(await readLoginAgain(address, host), avoided);
    const { baseUrl, server, socket, open, signers } = await connectToCluster(cluster, Date.now, closed);
    connected = server;
    socket.destroy();
    return { ...routeTo(baseUrl, () => open("h2").setNoDelay()), signers };
  }

  /** The next call finds a new route, unless `used` has been replaced already. */
  function forget(used = route): void {
    if (route === used) route = undefined;
  }

  return {
    current() {
      const used = (route ??= findRoute());
      used.catch(() => forget(used));
      return used;
    },
    forget,
    changeServer() {
      avoided = connected;
      forget();
    },
    close: () => void route?.then(({ pool }) => pool.close()).catch(() => undefined),
  };
}

/** The CLI may have renewed the certificate, or learned of other servers. */
export async function readLoginAgain(login: Login, host: FindNodeHost): Promise<Login> {
  // A credential has no files.
  if (login.context === undefined) return login;
  const now = await findNode({ context: login.context }, host);
  return now.kind === "cluster" && now.clusterId === login.clusterId ? now : login;
}

function routeTo(baseUrl: string, createConnection: () => Socket): Route {
  const http2 = { createConnection, settings: { initialWindowSize: WINDOW_BYTES } };
  const pool = createCallPool(
    () => new Http2SessionManager(baseUrl, { idleConnectionTimeoutMs: IDLE_TIMEOUT_MS }, http2),
  );
  return { baseUrl, pool };
}
