/** Nodes with one VM, for benchmarks of unary calls, and collectors for their spans. */
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from "node:http2";
import { createServer, type Server, type Socket } from "node:net";
import { create, toBinary } from "@bufbuild/protobuf";
import { encodeEnvelope } from "@connectrpc/connect/protocol";
import { GetVmRequestSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { connectToNode } from "./connect-to-node.ts";

const CONCURRENCY = 8;

export interface ApiNode extends AsyncDisposable {
  readonly pid: number;
  /** Makes this many calls, several at a time. Returns their latencies in ms. */
  call(count: number): Promise<number[]>;
}

export async function startApiNode(toml: string): Promise<ApiNode> {
  const node = await TestNode.start({ toml: SIMULATED_NODE + toml });
  const options = await connectToNode(node);
  await node.importDisk("tiny");
  await node.json(["vm", "create", "probe", "--image", "tiny"]);
  const session = connect(options.baseUrl);
  const getVm = createCall(session, options.authorization);
  return {
    pid: node.daemonPid,
    async call(count) {
      const latencies: number[] = [];
      let remaining = count;
      const callInTurn = async (): Promise<void> => {
        while (remaining-- > 0) {
          const sent = performance.now();
          await getVm();
          latencies.push(performance.now() - sent);
        }
      };
      await Promise.all(Array.from({ length: CONCURRENCY }, callInTurn));
      return latencies;
    },
    async [Symbol.asyncDispose]() {
      session.destroy();
      await node[Symbol.asyncDispose]();
    },
  };
}

/** A gRPC library needs more time for a call than the node, which would then wait for it. */
function createCall(session: ClientHttp2Session, authorization: string): () => Promise<void> {
  const body = encodeEnvelope(0, toBinary(GetVmRequestSchema, create(GetVmRequestSchema, { vm: "probe" })));
  const path = `/${VmService.typeName}/${VmService.method.getVm.name}`;
  const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", authorization };
  return async () => {
    const [trailers] = (await once(session.request(headers).resume().end(body), "trailers")) as [IncomingHttpHeaders];
    if (trailers["grpc-status"] !== "0") throw new Error(`GetVm failed: ${String(trailers["grpc-message"])}`);
  };
}

/** Settings of a node that exports every span. */
export function tracingTo(url: string): string {
  return `[observability.tracing]\nenabled = true\notlp_endpoint = "${url}"\nprotocol = "http/protobuf"\nsampling_ratio = 1.0\n`;
}

export async function startAnsweringCollector(): Promise<AsyncDisposable & { readonly url: string }> {
  const server = createHttpServer((request, response) => {
    request.resume();
    request.on("end", () => response.writeHead(200, { "content-type": "application/x-protobuf" }).end());
  });
  const url = await listen(server);
  return { url, [Symbol.asyncDispose]: async () => void server.close() };
}

/** Accepts connections, but never responds. */
export async function startBlackHole(): Promise<AsyncDisposable & { readonly url: string }> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => undefined).on("close", () => sockets.delete(socket));
  });
  const url = await listen(server);
  return {
    url,
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}

async function listen(server: Server): Promise<string> {
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the server has no port");
  return `http://127.0.0.1:${address.port}`;
}
