/**
 * On nodes that are not servers, the API forwards each call unchanged to a server, with the name of the caller, and
 * returns the response. If the server fails before it responds, unary calls go to the next one, unless they are
 * unrepeatable. Calls of nodes are not forwarded, because the server could not verify who made them.
 */
import {
  type DescMethod,
  type DescService,
  getOption,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import { CallerRole, rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { streamOf } from "#base/streams.ts";
import { PROOF_HEADER } from "#trust/call-proof.ts";
import { forwardDataTime } from "#wire/data-time.ts";
import { isSentOnce, toRepeatableRequest } from "#wire/repeatable-request.ts";
import { fromRpcError, isInterrupted } from "#wire/rpc-error.ts";
import type { PeerConnections } from "./peer-connections.ts";
import type { ServerList } from "./server-list.ts";

export interface ForwardCallsOptions {
  readonly peers: PeerConnections;
  readonly servers: ServerList;
  /** Headers with the original caller. @throws BlixardError if the call must not be forwarded */
  readonly headersOf: (context: HandlerContext) => Readonly<Record<string, string>>;
}

/** Implements all methods of a service. */
export function forwardCalls<S extends DescService>(service: S, options: ForwardCallsOptions): ServiceImpl<S> {
  const methods = service.methods.map((method) => [method.localName, forwardMethod(method, options)]);
  return Object.fromEntries(methods) as ServiceImpl<S>;
}

type Message = MessageShape<DescMethod["input"]>;

function forwardMethod(method: DescMethod, options: ForwardCallsOptions) {
  const { peers, servers, headersOf } = options;
  const { role, slow } = getOption(method, rules);
  if (role === CallerRole.NODE) {
    return (): never => {
      throw notAServer();
    };
  }
  const isLong = slow || method.methodKind !== "unary";
  const transportTo = (server: string, { signal }: HandlerContext) =>
    peers.transport(server, isLong ? signal : undefined);
  if (method.methodKind === "unary") {
    const unary = method as DescMethod & { readonly methodKind: "unary" };
    return async (input: Message, context: HandlerContext): Promise<MessageInitShape<DescMethod["output"]>> => {
      const headers = headersOf(context);
      // A signed request must not change, so it can be repeated only if it has its own operation ID.
      const isSigned = PROOF_HEADER in headers;
      const request = isSigned ? input : toRepeatableRequest(method.input, input);
      // A single server gets a second chance: the connection to it may just have closed.
      for (let remaining = isSentOnce(method, request) ? 1 : Math.max(2, servers.all.length); ;) {
        const server = servers.current;
        const timeoutMs = context.timeoutMs() ?? (slow ? 0 : undefined);
        try {
          const transport = transportTo(server, context);
          const answer = await transport.unary(unary, context.signal, timeoutMs, headers, request);
          forwardDataTime(answer.header, context.responseHeader);
          return answer.message;
        } catch (error) {
          const failure = servers.judge(server, fromRpcError(error));
          if (--remaining === 0 || context.signal.aborted || !isInterrupted(error)) throw failure;
        }
      }
    };
  }
  async function* forwardStream(
    input: Message | AsyncIterable<Message>,
    context: HandlerContext,
  ): AsyncGenerator<MessageInitShape<DescMethod["output"]>> {
    const headers = headersOf(context);
    const server = servers.current;
    const messages = Symbol.asyncIterator in input ? input : streamOf(input);
    // A server without a quorum would send no changes, without an error. Callers can begin a watch again.
    const isWatch = method.name.startsWith("Watch");
    const signal = isWatch ? AbortSignal.any([context.signal, servers.untilGivenUp(server)]) : context.signal;
    try {
      const transport = transportTo(server, context);
      const streaming = method as DescMethod & { readonly methodKind: "bidi_streaming" };
      const { message, header } = await transport.stream(streaming, signal, 0, headers, messages);
      forwardDataTime(header, context.responseHeader);
      yield* message;
    } catch (error) {
      throw servers.judge(server, fromRpcError(error));
    }
  }

  if (method.methodKind !== "client_streaming") return forwardStream;
  return async (input: AsyncIterable<Message>, context: HandlerContext) => {
    for await (const output of forwardStream(input, context)) return output;
    throw new BlixardError("INTERNAL", "the server ended the call without a response");
  };
}

/** With this code, callers try their next server. */
export function notAServer(): BlixardError {
  return new BlixardError("SHUTTING_DOWN", "the node is not a server now", { hint: "Call another server." });
}
