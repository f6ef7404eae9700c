/** Options of a gRPC transport to a test node, over TCP with its token. */
import { readFile } from "node:fs/promises";
import type { Interceptor } from "@connectrpc/connect";
import type { TestNode } from "#test/support/test-node.ts";

export interface NodeConnection {
  readonly baseUrl: string;
  readonly interceptors: Interceptor[];
  /** Value of the header that the interceptors add. */
  readonly authorization: string;
}

export async function connectToNode(node: TestNode): Promise<NodeConnection> {
  const endpoints = await node.endpoints();
  const token = endpoints.tokenFile === undefined ? "" : (await readFile(endpoints.tokenFile, "utf8")).trim();
  const authorization = `Bearer ${token}`;
  const authenticate: Interceptor = (next) => (request) => {
    request.header.set("authorization", authorization);
    return next(request);
  };
  return { baseUrl: `http://${endpoints.api.tcp}`, interceptors: [authenticate], authorization };
}
