/**
 * Calls one of several etcd members with grpc-js.
 *
 * A call is only sent on an established connection, so that "never sent" can be distinguished from "may have arrived".
 * This file does not retry; `retry.ts` does. With several endpoints, the first one that connects is used until it
 * fails.
 */
import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";
import {
  type DescMessage,
  type DescMethodBiDiStreaming,
  type DescMethodUnary,
  fromBinary,
  create,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import {
  type ChannelCredentials,
  type ChannelOptions,
  Client,
  type ClientDuplexStream,
  type ServiceError,
  connectivityState,
  credentials,
  Metadata,
} from "@grpc/grpc-js";
import type { ClientTls } from "#base/client-tls.ts";
import { BlixardError } from "#base/errors.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { succeeds, unlessAborted } from "#base/waiting.ts";
import { NotSentError } from "./call-failure.ts";
import { describeEndpoint, type EtcdEndpoint } from "./endpoint.ts";

export interface EtcdConnectionOptions {
  /** There is at least one endpoint. All must be members of the same cluster. */
  readonly endpoints: readonly EtcdEndpoint[];
  readonly tls?: ClientTls | undefined;
  /** Trace headers of the current span. etcd >= 3.5 continues W3C traces. */
  readonly traceHeaders?: () => Readonly<Record<string, string>>;
  readonly userAgent?: string;
}

export interface UnaryOptions {
  /** Maximum time for connecting and the response together. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** A member without a leader refuses the call at once instead of blocking. Default true. */
  readonly requireLeader?: boolean;
}

export interface EtcdConnection {
  /** @throws NotSentError, ServiceError; BlixardError CANCELLED if aborted before it was sent */
  unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options: UnaryOptions,
  ): Promise<MessageShape<O>>;
  /**
   * Opens a stream, which ends if the member loses its leader. The caller must `cancel()` it. @throws NotSentError,
   * CANCELLED
   */
  stream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodBiDiStreaming<I, O>,
    options: UnaryOptions,
  ): Promise<ClientDuplexStream<MessageShape<I>, MessageShape<O>>>;
  /** Prefers another endpoint from now on, unless this has happened since `endpoint` was used. */
  reportTrouble(endpoint: EtcdEndpoint): void;
  /**
   * Connects to this one of its endpoints and prefers it from then on. Streams to others end, so that their readers
   * continue here. Changes nothing if there is no connection within 3 s.
   */
  use(endpoint: EtcdEndpoint): Promise<void>;
  readonly endpoint: EtcdEndpoint;
  close(): void;
}

/** Above grpc-js's default of 4 MiB. Page sizes adapt if responses are larger. */
const MAXIMUM_ANSWER_BYTES = 16 * 1024 * 1024;

/** At least 6 s, because members close connections that ping more often than every 5 s (their default). */
const KEEPALIVE_MS = 6000;
const KEEPALIVE_TIMEOUT_MS = 4000;

const CHANGE_TIMEOUT_MS = 3000;

/**
 * TLS server names cannot be IP addresses, so this name is sent instead. The certificate is still checked against the
 * address.
 */
const SERVER_NAME_OF_ADDRESSES = "localhost";

export function createEtcdConnection(options: EtcdConnectionOptions): EtcdConnection {
  const members = options.endpoints.map((endpoint) => ({ endpoint, client: createClient(endpoint, options) }));
  const [first] = members;
  if (first === undefined) throw new BlixardError("CONFIG_INVALID", "no etcd endpoint is given");
  const openCalls = new Set<{ cancel(): void }>();
  const openStreams = new Map<{ cancel(): void }, Client>();
  let current = first;
  let closed = false;

  /** Returns a connected client. */
  async function readyClient({ timeoutMs, signal }: UnaryOptions): Promise<Client> {
    throwIfCancelled(signal);
    if (closed) throw new BlixardError("STORE_UNAVAILABLE", "the store is closed");
    if (isReady(current.client)) return current.client;
    const ready = members.map(async (member) => {
      await waitForReady(member.client, Date.now() + timeoutMs, () => closed);
      return member;
    });
    try {
      current = await unlessAborted(Promise.any(ready), signal);
    } catch (error) {
      throwIfCancelled(signal);
      const where = members.map(({ endpoint }) => describeEndpoint(endpoint)).join(", ");
      throw new NotSentError(`no connection to etcd at ${where} within ${Math.ceil(timeoutMs)} ms`, { cause: error });
    }
    return current.client;
  }

  return {
    async unary(method, request, callOptions) {
      const endMs = performance.now() + callOptions.timeoutMs;
      const client = await readyClient(callOptions);
      const { signal } = callOptions;
      // The signal may have been aborted during the wait, before the listener below was added.
      throwIfCancelled(signal);
      return await new Promise((resolve, reject) => {
        const call = client.makeUnaryRequest(
          pathOf(method),
          serializerOf(method.input),
          (bytes) => fromBinary(method.output, bytes),
          create(method.input, request),
          metadataOf(options, callOptions),
          // gRPC expects a wall clock time and converts it to a timeout when the call begins.
          { deadline: Date.now() + endMs - performance.now() },
          (error, response) => {
            openCalls.delete(call);
            signal?.removeEventListener("abort", cancel);
            if (error !== null) reject(withoutTimings(error));
            else if (response === undefined) reject(new Error(`${method.name}: an empty answer`));
            else resolve(response);
          },
        );
        const cancel = (): void => call.cancel();
        signal?.addEventListener("abort", cancel, { once: true });
        openCalls.add(call);
      });
    },
    async stream(method, callOptions) {
      const client = await readyClient(callOptions);
      const stream = client.makeBidiStreamRequest(
        pathOf(method),
        serializerOf(method.input),
        (bytes) => fromBinary(method.output, bytes),
        metadataOf(options, callOptions),
      );
      // The stream's reader sees its error. An error after the last read must not be thrown as unhandled.
      stream.on("error", () => undefined);
      stream.once("status", () => openStreams.delete(stream));
      openStreams.set(stream, client);
      return stream;
    },
    reportTrouble(endpoint) {
      if (endpoint !== current.endpoint) return;
      const next = members[(members.indexOf(current) + 1) % members.length];
      if (next !== undefined) current = next;
    },
    async use(endpoint) {
      const member = members.find((one) => one.endpoint === endpoint);
      if (member === undefined) return;
      // Without a connection, the next call would take any connected member, also one that hangs.
      if (!(await succeeds(waitForReady(member.client, Date.now() + CHANGE_TIMEOUT_MS, () => closed)))) return;
      current = member;
      // A failed call may have changed the member already, but streams at a member that hangs would never end.
      for (const [stream, client] of openStreams) if (client !== member.client) stream.cancel();
    },
    get endpoint() {
      return current.endpoint;
    },
    close() {
      closed = true;
      for (const call of [...openCalls, ...openStreams.keys()]) call.cancel();
      for (const { client } of members) client.close();
    },
  };
}

function metadataOf({ traceHeaders }: EtcdConnectionOptions, { requireLeader = true }: UnaryOptions): Metadata {
  const metadata = new Metadata();
  if (requireLeader) metadata.set("hasleader", "true");
  for (const [name, value] of Object.entries(traceHeaders?.() ?? {})) metadata.set(name, value);
  return metadata;
}

/** The `waitForReady` of grpc-js continues after `close`, and its timer keeps the process alive until `deadline`. */
function waitForReady(client: Client, deadline: number, isClosed: () => boolean): Promise<void> {
  const channel = client.getChannel();
  return new Promise((resolve, reject) => {
    const check = (error?: Error): void => {
      if (error !== undefined || isClosed()) return reject(error ?? new Error("the connection is closed"));
      const state = channel.getConnectivityState(true);
      if (state === connectivityState.READY) resolve();
      else channel.watchConnectivityState(state, deadline, check);
    };
    check();
  });
}

/** Users see this message as the cause of a failed call. How long each step of the client took does not help them. */
function withoutTimings(error: ServiceError): ServiceError {
  error.message = error.message.replace(/(?<=Deadline exceeded) after .*/s, "");
  return error;
}

function createClient(endpoint: EtcdEndpoint, options: EtcdConnectionOptions): Client {
  const target = endpoint.kind === "unix" ? `unix:${endpoint.path}` : formatSocketAddress(endpoint);
  const overrideName = endpoint.kind === "tcp" && endpoint.secure && isIP(endpoint.host) !== 0;
  const channelOptions: ChannelOptions = {
    "grpc.enable_retries": 0,
    "grpc.max_receive_message_length": MAXIMUM_ANSWER_BYTES,
    "grpc.keepalive_time_ms": KEEPALIVE_MS,
    "grpc.keepalive_timeout_ms": KEEPALIVE_TIMEOUT_MS,
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.min_reconnect_backoff_ms": 100,
    "grpc.max_reconnect_backoff_ms": 1000,
    // Each client has its own connections. A shared one would stay open after close().
    "grpc.use_local_subchannel_pool": 1,
    ...(options.userAgent === undefined ? {} : { "grpc.primary_user_agent": options.userAgent }),
    ...(overrideName && {
      "grpc.ssl_target_name_override": SERVER_NAME_OF_ADDRESSES,
      "grpc.default_authority": SERVER_NAME_OF_ADDRESSES,
    }),
  };
  return new Client(target, channelCredentials(endpoint, options.tls ?? {}), channelOptions);
}

function channelCredentials(endpoint: EtcdEndpoint, tls: ClientTls): ChannelCredentials {
  if (endpoint.kind === "unix" || !endpoint.secure) return credentials.createInsecure();
  const pem = (text: string | undefined): Buffer | null => (text === undefined ? null : Buffer.from(text));
  return credentials.createSsl(
    pem(tls.certificateAuthorities),
    pem(tls.clientKey?.reveal()),
    pem(tls.clientCertificate),
    { checkServerIdentity: (_name, certificate) => checkServerIdentity(endpoint.host, certificate) },
  );
}

function isReady(client: Client): boolean {
  return client.getChannel().getConnectivityState(false) === connectivityState.READY;
}

function throwIfCancelled(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw new BlixardError("CANCELLED", "the call was cancelled before it was sent");
}

function pathOf(method: DescMethodUnary | DescMethodBiDiStreaming): string {
  return `/${method.parent.typeName}/${method.name}`;
}

function serializerOf<D extends DescMessage>(schema: D): (message: MessageShape<D>) => Buffer {
  return (message) => {
    const bytes = toBinary(schema, message);
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  };
}
