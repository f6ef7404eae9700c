/**
 * The daemon's client for the guardian's socket: requests with timeouts, events about exits, and streams on separate
 * connections. A lost connection does not mean that guests have ended; the next guardian reports that.
 */
import { connect, type Socket } from "node:net";
import type { Readable } from "node:stream";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { GuestLease, NodeLease } from "#model/cluster/guest-lease.ts";
import { hasFeature } from "#model/cluster/rolling-upgrade.ts";
import { isAlive } from "#process/identity.ts";
import { readLines } from "#process/line-splitter.ts";
import {
  decodeSecrets,
  encodeLine,
  type ExitReason,
  type GroupLimits,
  type GuardianMessage,
  type GuardianRequest,
  type GuestCommand,
  type GuestReport,
  type HelloReply,
  parseMessage,
  type LogRecords,
  PROTOCOL_VERSION,
  readFrames,
  resultOf,
  type SerialFrame,
  type OutputRules,
} from "./protocol.ts";
import type { GuardianState } from "./state-file.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";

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
  /** Returns the secrets with which a guest was started, or those of `setOutput`. A guest that has ended has none. */
  readSecrets(instanceId: string): Promise<SecretValues>;
  /** Does nothing if the guest has ended. */
  setOutput(instanceId: string, rules: OutputRules): Promise<void>;
  /** Resolves with the witnesses that do not answer. */
  setNodeLease(lease: NodeLease): Promise<readonly string[]>;
  endFenced(): Promise<void>;
  /** These two work like those of `Fence`. */
  setLease(instanceId: string, lease: GuestLease): Promise<void>;
  thaw(instanceId: string, askedUptimeMs: number): Promise<void>;
  /** Works like `WitnessRecord.silenceMsOf`. */
  readSilenceMs(nodeId: string, refuses: boolean): Promise<number>;
  /**
   * Opens a stream to one of the guest's channels and closes the previous one. @throws BlixardError
   * GUEST_CHANNEL_UNAVAILABLE
   */
  openChannel(instanceId: string, channel: string): Promise<Socket>;
  /** Opens a stream for `Fence.renew`. */
  openRenewals(instanceId: string): Promise<Socket>;
  openSerial(options: OpenSerialOptions): Promise<SerialStream>;
  /** @throws BlixardError GUEST_CHANNEL_UNAVAILABLE if the VM has no guest */
  writeRecords(records: LogRecords): Promise<void>;
  /** Returns how many bytes of logs were lost since the last call. */
  takeLostBytes(): Promise<number>;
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
  /** The guest was frozen or thawed. */
  readonly onFreeze?: ((guest: GuestReport) => void) | undefined;
  /** Timeout of one request. Default 10 s. */
  readonly requestTimeoutMs?: number;
}

const REQUEST_TIMEOUT_MS = 10_000;
// Limit for a list of all guests with metadata and last output.
const MAXIMUM_REPLY_BYTES = 256 * 1024 * 1024;
const MAXIMUM_FIRST_MESSAGE_BYTES = 64 * 1024;

/** @throws BlixardError GUARDIAN_UNAVAILABLE; VERSION_UNSUPPORTED for a guardian of release 0.1.0 */
export async function connectGuardian(options: GuardianClientOptions): Promise<GuardianClient> {
  const socket = await connectSocket(options.state);
  const closed = new Promise<void>((resolve) => socket.once("close", () => resolve()));
  const request = createRequests(socket, options);
  const hello = await request<HelloReply>({ op: "hello", protocol: PROTOCOL_VERSION })
    .then(requireSameProtocol)
    .then(requireSupportedRelease)
    .catch((error: unknown) => {
      socket.destroy();
      throw error;
    });

  return {
    hello,
    closed,
    list: () => request({ op: "list" }),
    spawn: (guest) => request({ op: "spawn", guest }),
    kill: (instanceId, { reason, graceMs }) => request({ op: "kill", instanceId, reason, graceMs }),
    limit: (instanceId, limits) => request({ op: "limit", instanceId, limits }),
    acknowledge: (instanceId) => request({ op: "acknowledge", instanceId }),
    readSecrets: async (instanceId) => decodeSecrets(await request({ op: "read-secrets", instanceId })),
    setOutput: (instanceId, rules) => request({ op: "set-output", instanceId, ...rules }),
    setNodeLease: (lease) => request({ op: "set-node-lease", lease }),
    endFenced: () => request({ op: "end-fenced" }),
    setLease: (instanceId, lease) => request({ op: "set-lease", instanceId, lease }),
    thaw: (instanceId, askedUptimeMs) => request({ op: "thaw", instanceId, askedUptimeMs }),
    readSilenceMs: (nodeId, refuses) => request({ op: "read-silence", nodeId, refuses }),
    async openChannel(instanceId, channel) {
      return (await openStream(options, { op: "open-channel", instanceId, channel })).socket;
    },
    async openRenewals(instanceId) {
      return (await openStream(options, { op: "open-renewals", instanceId })).socket;
    },
    async openSerial(serial) {
      const { socket, result } = await openStream(options, { op: "open-serial", ...serial });
      return { offset: Number(result), frames: readFrames(socket), socket };
    },
    writeRecords: (records) => request({ op: "write-records", ...records }),
    takeLostBytes: () => request({ op: "take-lost-bytes" }),
    shutdown: ({ force }) => request({ op: "shutdown", force }),
    close: () => socket.destroy(),
  };
}

function requireSameProtocol(hello: HelloReply): HelloReply {
  if (hello.protocol === PROTOCOL_VERSION) return hello;
  const message = `the guardian uses protocol version ${hello.protocol}, which this node does not support`;
  throw new BlixardError("GUARDIAN_UNAVAILABLE", message, {
    hint: "Stop the VMs of this node, stop the guardian, and start the node again.",
  });
}

/** A guardian outlives upgrades, so it can be older than the previous release. `deploy/debian/preinst` checks the same. */
function requireSupportedRelease(hello: HelloReply): HelloReply {
  if (hello.freezesGuests === true || hasFeature(hello, "featureLevels")) return hello;
  const { pid } = hello.identity;
  const message = `the guardian (process ${pid}) is of Blixard 0.1.0, which this release does not support`;
  throw new BlixardError("VERSION_UNSUPPORTED", message, {
    hint: `Run \`systemctl restart blixard-guardian\`, or without that service \`kill ${pid}\`, and start the node again. This shuts down the node's guests. To move them first, install Blixard 0.2.0 again and drain the node.`,
  });
}

/** Returns a function that sends a request and waits for its result. */
function createRequests(socket: Socket, options: GuardianClientOptions) {
  const waiting = new Map<number, PromiseWithResolvers<GuardianMessage>>();
  let nextId = 1;

  socket.once("close", () => {
    for (const reply of waiting.values()) reply.reject(unavailable("the guardian closed the connection"));
  });
  readLines(socket, MAXIMUM_REPLY_BYTES, (line) => {
    try {
      const { id = 0, event, guest, ...reply } = parseMessage(line);
      if (guest === undefined) waiting.get(id)?.resolve(reply);
      else if (event === "exited") options.onExited(guest);
      else if (event === "stderr") options.onStderr?.(guest);
      else if (event === "freeze") options.onFreeze?.(guest);
    } catch (error) {
      // A guardian never sends this, so the connection is closed.
      socket.destroy(toBlixardError(error));
    }
  });

  return async <Result>(request: GuardianRequest): Promise<Result> => {
    if (socket.destroyed) throw unavailable("there is no connection to the guardian");
    const id = nextId++;
    const reply = Promise.withResolvers<GuardianMessage>();
    const giveUp = (): void => reply.reject(unavailable(`the guardian did not answer ${request.op} in time`));
    using _timer = setTimeout(giveUp, options.requestTimeoutMs ?? REQUEST_TIMEOUT_MS);
    waiting.set(id, reply);
    socket.write(encodeLine({ id, ...request }));
    return resultOf(await reply.promise.finally(() => waiting.delete(id))) as Result;
  };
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
async function openStream(options: GuardianClientOptions, operation: GuardianRequest) {
  const socket = await connectSocket(options.state);
  try {
    socket.write(encodeLine({ id: 1, ...operation }));
    const reply = await readFirstMessage(socket, options.requestTimeoutMs ?? REQUEST_TIMEOUT_MS);
    return { socket, result: resultOf(reply) };
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Reads exactly one line, and leaves the following bytes in the stream. @throws BlixardError GUARDIAN_UNAVAILABLE */
export async function readFirstMessage(stream: Readable, timeoutMs: number): Promise<GuardianMessage> {
  const { promise: line, resolve, reject } = Promise.withResolvers<string>();
  using _timer = setTimeout(() => reject(unavailable("the guardian did not answer in time")), timeoutMs);
  let bytes = Buffer.alloc(0);
  function onReadable(): void {
    for (let chunk = stream.read(); chunk !== null; chunk = stream.read()) {
      bytes = Buffer.concat([bytes, chunk]);
      const end = bytes.indexOf("\n");
      const isTooLong = (end === -1 ? bytes.length : end) > MAXIMUM_FIRST_MESSAGE_BYTES;
      if (end === -1 && !isTooLong) continue;
      stream.off("readable", onReadable);
      if (isTooLong) return reject(unavailable("the guardian's answer is too long"));
      if (end + 1 < bytes.length) stream.unshift(bytes.subarray(end + 1));
      return resolve(bytes.toString("utf8", 0, end));
    }
  }
  stream.on("readable", onReadable).once("close", () => reject(unavailable("the guardian closed the connection")));
  return parseMessage(await line);
}

function unavailable(message: string, cause?: unknown): BlixardError {
  return new BlixardError("GUARDIAN_UNAVAILABLE", message, { cause });
}
