/**
 * The API of a simulated daemon: the real services behind the real interceptor and the real check of roles. It stands
 * in for HTTP and TLS, so it believes what the simulated connection says about its caller.
 */
import type { Duplex } from "node:stream";
import type { DescMethod, Message } from "@bufbuild/protobuf";
import {
  Code,
  ConnectError,
  createContextValues,
  type HandlerContext,
  type StreamRequest,
  type StreamResponse,
  type UnaryRequest,
  type UnaryResponse,
} from "@connectrpc/connect";
import { type Call, callKey } from "#api/call/call.ts";
import { type ClusterNews, createCallInterceptor } from "#api/call/call-interceptor.ts";
import { type CallRules, rulesOnNode } from "#api/call/method-rules.ts";
import { toConnectError } from "#api/call/errors.ts";
import { CALLER_HEADER } from "#api/call/forwarded-caller.ts";
import type { ServedService } from "#api/routes.ts";
import { refuseCaller } from "#api/transport/request-guard.ts";
import type { Principal } from "#model/access/principal.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { SimulatedProcess } from "./process.ts";

/** A caller presents this with its connection. */
export type Credentials =
  | { readonly kind: "node"; readonly nodeId: string }
  | { readonly kind: "user"; readonly certificate: Buffer }
  | { readonly kind: "anonymous" };

export interface IncomingCall {
  readonly method: DescMethod;
  readonly credentials: Credentials;
  readonly header: Headers;
  readonly messages: AsyncIterable<Message>;
  readonly abort: AbortController;
  readonly timeoutMs: () => number | undefined;
}

export interface ApiListener {
  readonly process: SimulatedProcess;
  /** @throws ConnectError, and so does the stream of the result */
  answer(call: IncomingCall): Promise<UnaryResponse | StreamResponse>;
  /** Accepts a connection that carries a guest's memory or disks. */
  acceptTunnel(socket: Duplex, nodeId: string): void;
}

export interface ApiListenerOptions extends Pick<ApiListener, "process" | "acceptTunnel"> {
  readonly services: readonly ServedService[];
  readonly news: ClusterNews;
  readonly telemetry: Telemetry;
  readonly identify: (credentials: Credentials) => Principal;
}

type Handler = (input: unknown, context: HandlerContext) => unknown;

export function createApiListener(options: ApiListenerOptions): ApiListener {
  const { process, acceptTunnel, telemetry, identify } = options;
  const services = new Map(options.services.map((service) => [service.descriptor, service]));
  const knownRules = new Map<DescMethod, CallRules>();
  const intercept = createCallInterceptor(telemetry.logger, options.news);

  async function answer(incoming: IncomingCall): Promise<UnaryResponse | StreamResponse> {
    const { method, header, messages } = incoming;
    const service = services.get(method.parent);
    const handler = (service?.implementation as Record<string, Handler> | undefined)?.[method.localName];
    if (handler === undefined) throw new ConnectError(`the node has no method ${method.name}`, Code.Unimplemented);
    const isForwarded = service?.forwarded?.has(method.localName) === true;
    const rules = knownRules.getOrInsertComputed(method, () => rulesOnNode(method, isForwarded));
    const call = admit(incoming, rules, identify);
    const context = contextOf(incoming, call);
    const common = { ...context, header, contextValues: context.values };
    const request =
      method.methodKind === "unary"
        ? { ...common, stream: false, message: await firstOf(messages) }
        : { ...common, stream: true, message: messages };
    const invoke = intercept((checked) => callHandler(handler, checked, context));
    const parent = telemetry.tracing.extract(
      { get: (name) => header.get(name) ?? undefined, names: () => [] },
      "known",
    );
    return telemetry.tracing.run(parent.context, () => invoke(request as UnaryRequest | StreamRequest));
  }

  return { process, acceptTunnel, answer };
}

/** @throws ConnectError if the caller's role does not allow the call */
function admit(incoming: IncomingCall, rules: CallRules, identify: ApiListenerOptions["identify"]): Call {
  const { method, abort } = incoming;
  const { credentials, forwardedBy } = readCaller(incoming);
  const certificate = credentials.kind === "user" ? credentials.certificate : undefined;
  const principal = identify(credentials);
  const refusal = refuseCaller({ ...rules, principal, scheme: "https" }, { tokenFile: "" });
  if (refusal !== undefined) throw toConnectError(refusal);
  return {
    caller: { listener: "tcp", principal, certificate, forwardedBy },
    peerAddress: undefined,
    system: "grpc",
    method,
    rules,
    rpcMethod: `${method.parent.typeName}/${method.name}`,
    abort,
    refusal: undefined,
    recheck: () => undefined,
    pace: undefined,
    latestPrincipal: principal,
    selection: undefined,
    span: undefined,
    reachedHandler: false,
    failure: undefined,
  };
}

function readCaller({ credentials, header }: IncomingCall): { credentials: Credentials; forwardedBy?: string } {
  const named = header.get(CALLER_HEADER);
  if (credentials.kind !== "node" || named === null) return { credentials };
  const certificate = Buffer.from(named, "base64url");
  const original: Credentials = named === "anonymous" ? { kind: named } : { kind: "user", certificate };
  return { credentials: original, forwardedBy: credentials.nodeId };
}

function contextOf({ method, header, abort, timeoutMs }: IncomingCall, call: Call): HandlerContext {
  return {
    method,
    service: method.parent,
    signal: abort.signal,
    timeoutMs,
    requestMethod: "POST",
    requestHeader: header,
    responseHeader: new Headers(),
    responseTrailer: new Headers(),
    protocolName: "grpc",
    values: createContextValues().set(callKey, call),
    url: `/${call.rpcMethod}`,
  };
}

/** The messages of the result are what the handler has returned, so they may lack their defaults. */
async function callHandler(
  handler: Handler,
  request: UnaryRequest | StreamRequest,
  context: HandlerContext,
): Promise<UnaryResponse | StreamResponse> {
  const { method, service, responseHeader: header, responseTrailer: trailer } = context;
  const input =
    request.stream && method.methodKind === "server_streaming" ? await firstOf(request.message) : request.message;
  const stream = method.methodKind === "server_streaming" || method.methodKind === "bidi_streaming";
  const message = await handler(input, context);
  return { stream, service, method, header, trailer, message } as UnaryResponse | StreamResponse;
}

export async function firstOf<T>(messages: AsyncIterable<T>): Promise<T> {
  for await (const message of messages) return message;
  throw new ConnectError("the call has no message", Code.Internal);
}
