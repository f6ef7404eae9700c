/**
 * Calls to one node: by Connect over HTTP/1.1, and if the caller sends a stream, by gRPC over HTTP/2. Few commands do, and
 * loading HTTP/2 would take a third of the time of the others.
 */
import { Agent, request } from "node:http";
import type { Duplex } from "node:stream";
import type { DescMethod } from "@bufbuild/protobuf";
import type { Interceptor, Transport } from "@connectrpc/connect";
import type { UniversalClientRequest, UniversalClientResponse } from "@connectrpc/connect/protocol";
import { createTransport } from "@connectrpc/connect/protocol-connect";
import { unlessAborted } from "#base/waiting.ts";

export type HttpProtocol = "http/1.1" | "h2";

export interface NodeTransportOptions {
  readonly baseUrl: string;
  /** Opens a connection. */
  readonly open: (protocol: HttpProtocol) => Duplex;
  readonly interceptors: Interceptor[];
  /** Deadline of unary calls. */
  readonly defaultTimeoutMs: number;
}

const MAXIMUM_MESSAGE_BYTES = 64 * 1024 * 1024;

export function systemOf({ methodKind }: DescMethod): "grpc" | "connectrpc" {
  return methodKind === "unary" || methodKind === "server_streaming" ? "connectrpc" : "grpc";
}

export function createNodeTransport({ open, ...options }: NodeTransportOptions): Transport & Disposable {
  const connections = new DisposableStack();
  // Without `servername`, Node.js checks the host with a regular expression that is slow to compile.
  const agentOptions = { keepAlive: true, servername: "" };
  const agent = connections.adopt(new Agent(agentOptions), (each) => each.destroy());
  agent.createConnection = () => open("http/1.1");
  const limits = {
    readMaxBytes: MAXIMUM_MESSAGE_BYTES,
    // On the same machine, compression costs more than it saves.
    acceptCompression: [],
  };
  const connect = createTransport({
    ...options,
    ...limits,
    httpClient: (call) => send(agent, call),
    useBinaryFormat: true,
    sendCompression: null,
    compressMinBytes: 0,
    writeMaxBytes: MAXIMUM_MESSAGE_BYTES,
  });
  let grpc: Promise<Transport> | undefined;
  async function openGrpc(): Promise<Transport> {
    const { createGrpcTransport, Http2SessionManager } = await import("@connectrpc/connect-node");
    const sessionManager = new Http2SessionManager(options.baseUrl, {}, { createConnection: () => open("h2") });
    connections.defer(() => sessionManager.abort());
    return createGrpcTransport({ ...options, ...limits, sessionManager });
  }
  return {
    unary: connect.unary,
    stream: async (method, ...call) =>
      (systemOf(method) === "grpc" ? await (grpc ??= openGrpc()) : connect).stream(method, ...call),
    [Symbol.dispose]: () => connections.dispose(),
  };
}

/** Connect's own client would load `node:http2` and `node:zlib`, which take as long as Node.js itself. */
async function send(agent: Agent, { url, method, header, body, signal }: UniversalClientRequest) {
  const { host, pathname } = new URL(url);
  const content = Buffer.concat(await Array.fromAsync(body ?? []));
  const headers = { ...Object.fromEntries(header), host };
  const answer = new Promise<UniversalClientResponse>((resolve, reject) => {
    const call = request({ agent, method, path: pathname, headers, signal });
    call.on("error", reject);
    call.on("response", (response) => {
      const received = Object.entries(response.headersDistinct).flatMap(([name, values = []]) =>
        values.map((value): [string, string] => [name, value]),
      );
      const status = response.statusCode ?? 0;
      resolve({ status, header: new Headers(received), body: response, trailer: new Headers() });
    });
    call.end(content);
  });
  // The deadline must hold whatever state the connection is in.
  return unlessAborted(answer, signal);
}
