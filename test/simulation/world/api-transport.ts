/** Calls over the simulated network. Each call has its own connection, and every message is encoded as on the wire. */
import { create, type DescMessage, type DescMethod, fromBinary, type Message, toBinary } from "@bufbuild/protobuf";
import { Code, ConnectError, type StreamResponse, type Transport, type UnaryResponse } from "@connectrpc/connect";
import { CALL_ENDED } from "#api/call/call.ts";
import { toConnectError } from "#api/call/errors.ts";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { type ApiListener, type Credentials, firstOf } from "./api-listener.ts";
import { Inbox } from "./inbox.ts";
import type { ConnectionEnd, ConnectRequest, Network } from "./network.ts";
import type { Scheduler } from "./scheduler.ts";

export interface TransportOptions extends ConnectRequest {
  readonly scheduler: Scheduler;
  readonly network: Network<ApiListener>;
  readonly credentials: Credentials;
  /** Absent: calls without their own deadline have none. */
  readonly defaultTimeoutMs?: number | undefined;
  readonly traceHeaders?: () => Readonly<Record<string, string>>;
}

interface OutgoingCall {
  readonly method: DescMethod;
  readonly signal: AbortSignal | undefined;
  readonly timeoutMs: number | undefined;
  readonly header: HeadersInit | undefined;
  readonly input: AsyncIterable<object> | object;
}

/** The caller's side of a call, as the listener's messages change it. */
interface Receiver {
  readonly header: Headers;
  readonly messages: Inbox<Message>;
  end(error?: ConnectError): void;
}

type HeadersInit = ConstructorParameters<typeof Headers>[0];

/** Every connection ends with it, and a new error for each would be slow. */
const CALLER_GONE = new ConnectError("the caller is gone", Code.Canceled);

export function createTransport(options: TransportOptions): Transport {
  return {
    async unary(method, signal, timeoutMs, header, input) {
      const receiver = beginCall(options, { method, signal, timeoutMs, header, input });
      const message = await firstOf(receiver.messages);
      return { ...responseOf(method, receiver), stream: false, message } as never;
    },
    async stream(method, signal, timeoutMs, header, input) {
      const receiver = beginCall(options, { method, signal, timeoutMs, header, input });
      async function* read(): AsyncGenerator<Message> {
        try {
          yield* receiver.messages;
        } finally {
          receiver.end();
        }
      }
      return { ...responseOf(method, receiver), stream: true, message: read() } as never;
    },
  };
}

function responseOf(method: DescMethod, { header }: Receiver) {
  return { service: method.parent, method, header, trailer: header };
}

function beginCall(options: TransportOptions, { method, signal, input, ...call }: OutgoingCall): Receiver {
  const { scheduler, network, credentials, from } = options;
  const header = new Headers(call.header);
  for (const [name, value] of Object.entries(options.traceHeaders?.() ?? {})) header.set(name, value);
  const timeoutMs = (call.timeoutMs ?? options.defaultTimeoutMs) || undefined;
  const deadlineMs = timeoutMs && scheduler.nowMs + timeoutMs;
  const requests = new Inbox<Message>();
  const isStream = Symbol.asyncIterator in input;
  if (!isStream) requests.push(copy(method.input, input));
  let isOver = false;

  const connection = network.connect(options, (listener, end) => {
    const abort = new AbortController();
    const remainingMs = (): number | undefined => deadlineMs && Math.max(1, deadlineMs - scheduler.nowMs);
    end.onBroken = () => {
      abort.abort(CALLER_GONE);
      requests.end(abort.signal.reason);
    };
    const answer = listener.answer({ method, credentials, header, messages: requests, abort, timeoutMs: remainingMs });
    respond(method, answer, end, receiver)
      .catch((error: unknown) => end.send(() => receiver.end(copyError(toConnectError(error)))))
      .finally(() => abort.abort(CALL_ENDED))
      .catch(() => undefined);
  });
  const late = (): void => receiver.end(new ConnectError("the operation timed out", Code.DeadlineExceeded));
  const timer = timeoutMs === undefined ? undefined : scheduler.after(timeoutMs, () => from.enter(late));
  const cancel = (): void => receiver.end(ConnectError.from(signal?.reason, Code.Canceled));
  const receiver: Receiver = {
    header: new Headers(),
    messages: new Inbox(),
    end(error) {
      if (isOver) return;
      isOver = true;
      timer?.cancel();
      signal?.removeEventListener("abort", cancel);
      connection.close();
      receiver.messages.end(error);
    },
  };
  connection.onBroken = () => receiver.end(new ConnectError("the connection is broken", Code.Unavailable));
  if (signal?.aborted === true) cancel();
  else signal?.addEventListener("abort", cancel, { once: true });

  async function sendRequests(messages: AsyncIterable<object>): Promise<void> {
    for await (const message of messages) {
      if (isOver) return;
      const sent = copy(method.input, message);
      connection.send(() => requests.push(sent));
    }
    connection.send(() => requests.end());
  }
  if (isStream) sendRequests(input).catch((error: unknown) => receiver.end(ConnectError.from(error)));
  return receiver;
}

async function respond(
  method: DescMethod,
  answer: Promise<UnaryResponse | StreamResponse>,
  connection: ConnectionEnd,
  receiver: Receiver,
): Promise<void> {
  const response = await answer;
  function send(message: object, isLast: boolean): void {
    const sent = copy(method.output, message);
    connection.send(() => {
      for (const [name, value] of response.header) receiver.header.set(name, value);
      receiver.messages.push(sent);
      if (isLast) receiver.end();
    });
  }
  if (!response.stream) return send(response.message, true);
  for await (const message of response.message) send(message, false);
  connection.send(() => receiver.end());
}

function copy(schema: DescMessage, message: object): Message {
  return fromBinary(schema, toBinary(schema, create(schema, message as Message)));
}

/** Its cause stays with the sender. */
function copyError(error: ConnectError): ConnectError {
  const details = error.findDetails(ErrorDetailSchema).map((value) => ({ desc: ErrorDetailSchema, value }));
  return new ConnectError(error.rawMessage, error.code, undefined, details);
}
