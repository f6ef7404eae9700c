/**
 * The daemon's client for the guardian's socket: requests with timeouts, events about exits, and streams on separate
 * connections. A lost connection does not mean that guests have ended; the next guardian reports that.
 */
import { connect, type Socket } from "node:net";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { isAlive } from "#process/identity.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import {
  encodeLine,
  type ExitReason,
  fromReplyError,
  type GuardianEvent,
  type GuardianRequest,
  type GroupLimits,
  type GuestCommand,
  type GuestReport,
  type HelloReply,
  parseObject,
  PROTOCOL_VERSION,
  readFrames,
  type SerialFrame,
  type SerialOpened,
} from "./protocol.ts";
import type { GuardianState } from "./state-file.ts";

export interface GuardianClient {
  readonly hello: HelloReply;
  /** Resolves when the connection is closed. */
  readonly closed: Promise<void>;
  list(): Promise<readonly GuestReport[]>;
  spawn(guest: GuestCommand): Promise<GuestReport>;
  /** Returns at once. An event reports the exit. Does nothing if the guest does not exist. */
  kill(instanceId: string, options: { readonly reason: ExitReason; readonly graceMs: number }): Promise<void>;
  /** Does nothing if the guest has no control group. */
  limit(instanceId: string, limits: GroupLimits): Promise<void>;
  /** Confirms that the exit of this instance is stored, so that the guardian can forget it. */
  acknowledge(instanceId: string): Promise<void>;
  /** @param deadlineUptimeSeconds in seconds of the host's uptime; undefined removes the deadline */
  fence(deadlineUptimeSeconds: number | undefined): Promise<void>;
  /**
   * Opens a stream to one of the guest's channels and closes the previous one. @throws BlixardError
   * GUEST_CHANNEL_UNAVAILABLE
   */
  openChannel(instanceId: string, channel: string): Promise<Socket>;
  openSerial(options: OpenSerialOptions): Promise<SerialStream>;
  /** Stops the guardian. @throws BlixardError VM_STATE_CONFLICT if guests run, unless `force` is set */
  shutdown(options: { readonly force: boolean }): Promise<void>;
  close(): void;
}

export interface OpenSerialOptions {
  readonly vmId: string;
  readonly logDir: string;
  /** A console sets this. Input is then accepted, and the stream ends with the instance. */
  readonly instanceId?: string;
}

export interface SerialStream {
  /** Number of bytes logged before the first frame. */
  readonly offset: number;
  readonly frames: AsyncIterable<SerialFrame>;
  readonly socket: Socket;
}

export interface GuardianClientOptions {
  readonly state: GuardianState;
  readonly onExited: (guest: GuestReport) => void;
  readonly onStderr?: ((guest: GuestReport) => void) | undefined;
  /** Timeout of one request. Default 10 s. */
  readonly requestTimeoutMs?: number;
}

const REQUEST_TIMEOUT_MS = 10_000;
// Limit for a list of all guests with metadata and last output.
const MAXIMUM_REPLY_BYTES = 256 * 1024 * 1024;

interface Connection {
  readonly socket: Socket;
  request(operation: GuardianRequest): Promise<unknown>;
}

/** @throws BlixardError GUARDIAN_UNAVAILABLE */
export async function connectGuardian(options: GuardianClientOptions): Promise<GuardianClient> {
  const main = await openConnection(options);
  const closed = new Promise<void>((resolve) => main.socket.once("close", () => resolve()));
  const hello = await greet(main).catch((error: unknown) => {
    main.socket.destroy();
    throw error;
  });
  const request = async (operation: GuardianRequest): Promise<void> => void (await main.request(operation));

  return {
    hello,
    closed,
    list: async () => (await main.request({ op: "list" })) as readonly GuestReport[],
    spawn: async (guest) => (await main.request({ op: "spawn", guest })) as GuestReport,
    kill: (instanceId, { reason, graceMs }) => request({ op: "kill", instanceId, reason, graceMs }),
    limit: (instanceId, limits) => request({ op: "limit", instanceId, limits }),
    acknowledge: (instanceId) => request({ op: "acknowledge", instanceId }),
    fence: (deadline) => request({ op: "fence", deadlineUptimeSeconds: deadline ?? null }),
    async openChannel(instanceId, channel) {
      return (await openStream(options, { op: "open-channel", instanceId, channel })).socket;
    },
    async openSerial({ vmId, logDir, instanceId }) {
      const { socket, reply } = await openStream(options, { op: "open-serial", vmId, logDir, instanceId });
      const { offset } = reply as SerialOpened;
      return { offset, frames: readFrames(socket), socket };
    },
    shutdown: ({ force }) => request({ op: "shutdown", force }),
    close: () => main.socket.destroy(),
  };
}

async function greet(connection: Connection): Promise<HelloReply> {
  const hello = (await connection.request({ op: "hello", protocol: PROTOCOL_VERSION })) as HelloReply;
  if (hello.protocol === PROTOCOL_VERSION) return hello;
  throw new BlixardError(
    "GUARDIAN_UNAVAILABLE",
    `the guardian uses protocol version ${String(hello.protocol)}, which this node does not support`,
    { hint: "Stop the VMs of this node, stop the guardian, and start the node again." },
  );
}

async function openConnection(options: GuardianClientOptions): Promise<Connection> {
  const socket = await connectSocket(options.state);
  const waiting = new Map<number, PromiseWithResolvers<Readonly<Record<string, unknown>>>>();
  let nextId = 1;
  socket.once("close", () => {
    for (const reply of waiting.values()) reply.reject(unavailable("the guardian closed the connection"));
  });

  const splitter = createLineSplitter({
    maximumBytes: MAXIMUM_REPLY_BYTES,
    onLine: (line) => {
      try {
        const message = parseObject(line);
        const { event, guest } = message as unknown as GuardianEvent;
        if (event === "exited") options.onExited(guest);
        else if (event === "stderr") options.onStderr?.(guest);
        else waiting.get(Number(message["id"]))?.resolve(message);
      } catch (error) {
        // A guardian never sends this, so the connection is closed.
        socket.destroy(toBlixardError(error));
      }
    },
  });
  socket.on("data", (chunk: Buffer) => splitter.push(chunk));

  async function request(operation: GuardianRequest): Promise<unknown> {
    const id = nextId++;
    const reply = Promise.withResolvers<Readonly<Record<string, unknown>>>();
    const timer = setTimeout(
      () => reply.reject(unavailable(`the guardian did not answer ${operation.op} in time`)),
      options.requestTimeoutMs ?? REQUEST_TIMEOUT_MS,
    );
    waiting.set(id, reply);
    try {
      if (socket.destroyed) throw unavailable("there is no connection to the guardian");
      socket.write(encodeLine({ id, ...operation }));
      const message = await reply.promise;
      if (message["error"] !== undefined) throw fromReplyError(message["error"]);
      return message["result"];
    } finally {
      clearTimeout(timer);
      waiting.delete(id);
    }
  }

  return { socket, request };
}

function connectSocket(state: GuardianState): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(state.socketPath);
    socket.once("connect", () => resolve(socket));
    socket.on("error", (cause) => {
      const isGone = !isAlive(state.identity);
      reject(unavailable(isGone ? "there is no guardian" : "the guardian cannot be reached", cause));
    });
  });
}

/** A connection with one reply line, followed by raw bytes. */
async function openStream(
  options: GuardianClientOptions,
  operation: GuardianRequest,
): Promise<{ readonly socket: Socket; readonly reply: unknown }> {
  const socket = await connectSocket(options.state);
  try {
    socket.write(encodeLine({ id: 1, ...operation }));
    const message = parseObject(await readOneLine(socket, options.requestTimeoutMs ?? REQUEST_TIMEOUT_MS));
    if (message["error"] !== undefined) throw fromReplyError(message["error"]);
    return { socket, reply: message["result"] };
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Reads exactly one line and leaves the following bytes in the stream. */
function readOneLine(socket: Socket, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = Buffer.alloc(0);
    const timer = setTimeout(() => finish(unavailable("the guardian did not answer in time")), timeoutMs);
    const onClose = (): void => finish(unavailable("the guardian closed the connection"));
    const onReadable = (): void => {
      for (let chunk = socket.read() as Buffer | null; chunk !== null; chunk = socket.read() as Buffer | null) {
        text = Buffer.concat([text, chunk]);
        const end = text.indexOf("\n");
        if (end === -1) continue;
        finish(undefined, end);
        return;
      }
    };
    function finish(error: BlixardError | undefined, end = 0): void {
      clearTimeout(timer);
      socket.off("close", onClose);
      socket.off("readable", onReadable);
      if (error !== undefined) {
        reject(error);
        return;
      }
      if (end + 1 < text.length) socket.unshift(text.subarray(end + 1));
      resolve(text.toString("utf8", 0, end));
    }
    socket.on("close", onClose);
    socket.on("readable", onReadable);
  });
}

function unavailable(message: string, cause?: unknown): BlixardError {
  return new BlixardError("GUARDIAN_UNAVAILABLE", message, { cause });
}
