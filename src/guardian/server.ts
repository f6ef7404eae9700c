/**
 * The guardian's socket: dispatches requests, sends events to clients, and connects streams between guests and daemons.
 */
import { once } from "node:events";
import { chmod, mkdir, open as openFile, stat } from "node:fs/promises";
import { createServer, type Server, type Socket } from "node:net";
import { dirname } from "node:path";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { FEATURE_LEVEL, forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { type ProcessIdentity, readNetworkNamespace } from "#process/identity.ts";
import { createLineSplitter, readLines } from "#process/line-splitter.ts";
import type { Fence } from "./fence.ts";
import type { Guests, GuestsOptions } from "./guests.ts";
import { parseRequest, parseRequestId } from "./parse-request.ts";
import {
  encodeLine,
  type GuardianMessage,
  type GuardianRequest,
  type HelloReply,
  MAXIMUM_LINE_BYTES,
  PROTOCOL_VERSION,
} from "./protocol.ts";
import type { SerialHubs } from "./serial-hub.ts";
import type { LeaseKey } from "./lease-key.ts";
import type { Witness, WitnessCaller } from "./witness.ts";

export interface GuardianServer {
  readonly clientCount: number;
  broadcast(event: GuardianMessage): void;
  close(): Promise<void>;
}

export interface GuardianServerOptions extends SerialHubs, Pick<GuestsOptions, "clock" | "tasks" | "log"> {
  readonly socketPath: string;
  readonly identity: ProcessIdentity;
  readonly guests: Guests;
  readonly fence: Fence;
  readonly key: Pick<LeaseKey, "publicKey">;
  readonly witness: Witness;
  readonly caller: WitnessCaller;
  readonly onClientsChanged: () => void;
  readonly onShutdown: (force: boolean) => void;
}

const MAXIMUM_CLIENTS = 4_096;
// Limit for unread replies. A client above it is disconnected.
const MAXIMUM_QUEUE_BYTES = 16 * 1024 * 1024;
const CLOSE_WAIT_MS = 1_000;
const MAXIMUM_REQUESTS_IN_FLIGHT = 256;
const MAXIMUM_RENEWAL_BYTES = 15;
const SOCKET_CHECK_MS = 1_000;

interface Client {
  readonly socket: Socket;
  /** This connection uses lines and receives events about exits; streams do not. */
  isGreeted: boolean;
  requestsInFlight: number;
}

/** Listens on a socket that only its owner can open. */
export async function startGuardianServer(options: GuardianServerOptions): Promise<GuardianServer> {
  const clients = new Set<Client>();
  let server = await open();
  // Cleaners of /run must not remove the socket, because the next daemon needs it.
  const task = { name: "guardian", clock: options.clock, backoff: SOCKET_CHECK_MS } as const;
  const watch = options.tasks.repeat(task, () => restoreSocket().then(() => SOCKET_CHECK_MS));
  watch.start(SOCKET_CHECK_MS);

  async function restoreSocket(): Promise<void> {
    if ((await stat(options.socketPath).catch(() => undefined)) !== undefined) return;
    // Must come first, because closing removes the path.
    server.close();
    await mkdir(dirname(options.socketPath), { recursive: true, mode: 0o711 });
    server = await open();
  }

  async function open(): Promise<Server> {
    const opened = createServer(accept);
    opened.maxConnections = MAXIMUM_CLIENTS;
    await once(opened.listen(options.socketPath), "listening");
    await chmod(options.socketPath, 0o600);
    return opened;
  }

  function accept(socket: Socket): void {
    const client: Client = { socket, isGreeted: false, requestsInFlight: 0 };
    clients.add(client);
    options.onClientsChanged();
    socket.on("error", () => {});
    socket.once("close", () => {
      clients.delete(client);
      options.onClientsChanged();
    });
    serveClient(client, options);
  }

  return {
    get clientCount() {
      return clients.size;
    },
    broadcast(event) {
      for (const client of clients) if (client.isGreeted) send(client.socket, event);
    },
    async close() {
      await watch.stop();
      const closed = new Promise((resolve) => server.close(resolve));
      for (const client of clients) client.socket.destroySoon();
      // Connections that do not read the remaining data.
      using _timer = setTimeout(() => {
        for (const client of clients) client.socket.destroy();
      }, CLOSE_WAIT_MS);
      await closed;
    },
  };
}

function send(socket: Socket, message: GuardianMessage): void {
  if (socket.writableLength > MAXIMUM_QUEUE_BYTES) socket.destroy();
  else socket.write(encodeLine(message));
}

function serveClient(client: Client, options: GuardianServerOptions): void {
  const { socket } = client;
  const splitter = createLineSplitter({
    maximumBytes: MAXIMUM_LINE_BYTES,
    onLine: (line) => void options.tasks.run({ name: "guardian" }, () => answer(line)),
    onTooLong: () => send(socket, { id: 0, error: { code: "REQUEST_TOO_LARGE", message: "the line is too long" } }),
  });
  socket.on("data", splitter.push);

  async function answer(line: string): Promise<void> {
    client.requestsInFlight++;
    try {
      if (client.requestsInFlight > MAXIMUM_REQUESTS_IN_FLIGHT) {
        throw new BlixardError("TOO_MANY_REQUESTS", "too many requests wait for their replies");
      }
      const { id, request } = parseRequest(line);
      if (request.op === "open-channel") return openChannel(id, request);
      if (request.op === "open-renewals") return openRenewals(id, request.instanceId);
      if (request.op === "open-serial") return await openSerial(id, request);
      send(socket, { id, result: await perform(request, options) });
      if (request.op === "hello") client.isGreeted = true;
    } catch (error) {
      const { code, message, hint } = toBlixardError(error);
      send(socket, { id: parseRequestId(line), error: { code, message, hint } });
    } finally {
      client.requestsInFlight--;
    }
  }

  function openChannel(id: number, request: GuardianRequest & { op: "open-channel" }): void {
    const channel = options.guests.channel(request.instanceId, request.channel);
    if (channel === undefined)
      throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", `the guest has no ${request.channel} or has ended`);
    becomeStream({ id });
    channel.attach(socket);
  }

  /** The relay of the guest's copy gets this connection. It is not trusted, so it can do nothing else with it. */
  function openRenewals(id: number, instanceId: string): void {
    becomeStream({ id });
    readLines(socket, MAXIMUM_RENEWAL_BYTES, (line) => {
      if (/^\d+$/.test(line)) options.fence.renew(instanceId, Number(line));
    });
  }

  /** The result is the offset from which frames continue. */
  async function openSerial(id: number, request: GuardianRequest & { op: "open-serial" }): Promise<void> {
    using opening = new DisposableStack();
    const hub = await options.lendHub(request, opening);
    if (socket.destroyed) return;
    const lease = opening.move();
    socket.once("close", () => lease.dispose());
    becomeStream({ id, result: hub.endOffset });
    hub.follow(socket, request.instanceId);
  }

  function becomeStream(reply: GuardianMessage): void {
    client.isGreeted = false;
    socket.off("data", splitter.push);
    send(socket, reply);
  }
}

async function perform(request: Exclude<GuardianRequest, { op: `open-${string}` }>, options: GuardianServerOptions) {
  const { guests, fence, witness, caller, identity } = options;
  switch (request.op) {
    case "hello":
      return {
        protocol: PROTOCOL_VERSION,
        identity,
        networkNamespace: readNetworkNamespace(),
        groups: guests.groupSupport,
        opensVhostNet: await succeeds(openFile("/dev/vhost-net", "r+").then((device) => device.close())),
        leaseKey: options.key.publicKey,
        featureLevel: FEATURE_LEVEL,
        freezesGuests: forOlderPeers("featureLevels", true),
      } satisfies HelloReply;
    case "list":
      return guests.list();
    case "spawn": {
      if (request.guest.lease === "node" && fence.hasEnded()) {
        const message = "the node has lost contact with the cluster, and the VM may run on another node";
        throw new BlixardError("LEASE_LOST", message, {
          hint: "It starts when the node can reach the cluster again.",
        });
      }
      const report = guests.spawn(request.guest);
      // Without such a guest, the witnesses were not asked, and the last heartbeat may be old.
      if (request.guest.lease === "node") caller.ask();
      return report;
    }
    case "kill":
      return guests.end(request.instanceId, request.reason, request.graceMs);
    case "limit":
      return guests.limit(request.instanceId, request.limits);
    case "acknowledge":
      return guests.acknowledge(request.instanceId);
    case "read-secrets":
      return guests.secretsOf(request.instanceId);
    case "set-output":
      return guests.setOutput(request.instanceId, request);
    case "write-records": {
      using lease = new DisposableStack();
      return await (await options.lendHub(request, lease)).writeRecords(request.records);
    }
    case "take-lost-bytes":
      return options.takeLostBytes();
    case "set-node-lease":
      fence.setNodeLease(request.lease);
      caller.follow(request.lease);
      witness.follow(request.lease);
      return caller.listSilent();
    case "set-lease":
      return fence.setLease(request.instanceId, request.lease);
    case "thaw":
      return fence.thaw(request.instanceId, request.askedUptimeMs);
    case "end-fenced":
      return guests.endFenced();
    case "read-silence":
      return witness.silenceMsOf(request.nodeId, request.refuses);
    case "shutdown":
      if (!request.force && guests.runningCount > 0) {
        throw new BlixardError("VM_STATE_CONFLICT", `${guests.runningCount} guests of this guardian are running`);
      }
      // Runs after the reply was sent.
      return void setImmediate(() => options.onShutdown(request.force));
  }
}
