import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { fromRpcError, isInterrupted } from "./rpc-error.ts";

test("the advice to start a node is only given if nobody listens at its address", () => {
  const hintFor = (code: string): string => {
    const cause = Object.assign(new Error(code), { code, syscall: "connect" });
    return fromRpcError(new ConnectError(code, Code.Unavailable, undefined, undefined, cause)).hint ?? "";
  };
  for (const code of ["ECONNREFUSED", "ENOENT"]) assert.match(hintFor(code), /`blixard node run` starts it/);
  for (const code of ["ETIMEDOUT", "ECONNRESET"]) assert.match(hintFor(code), /^The node may be busy/);
  assert.match(fromRpcError(new ConnectError("PING timed out", Code.Unavailable)).hint ?? "", /^The node may be busy/);
});

const GRPC_HEADERS = { ":status": 200, "content-type": "application/grpc+proto" };
const cutOffAnswers: Record<string, (stream: ServerHttp2Stream) => void> = {
  "before its headers": (stream) => stream.close(),
  "before its message": (stream) => stream.respond(GRPC_HEADERS, { endStream: true }),
  "within its message": (stream) => {
    stream.respond(GRPC_HEADERS);
    stream.end(Buffer.of(0, 0, 0, 0, 2, 0));
  },
};

for (const [where, answer] of Object.entries(cutOffAnswers)) {
  test(`a call whose answer ends ${where} counts as interrupted`, async (context) => {
    const server = createServer().on("stream", (stream: ServerHttp2Stream) => answer(stream.resume()));
    await once(server.listen(0, "127.0.0.1"), "listening");
    const baseUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const sessionManager = new Http2SessionManager(baseUrl);
    context.after(() => {
      sessionManager.abort();
      server.close();
    });
    const client = createClient(VmService, createGrpcTransport({ baseUrl, sessionManager }));
    await assert.rejects(client.listVms({}), (error) => {
      assert.equal(fromRpcError(error).code, "NODE_UNREACHABLE", String(error));
      return isInterrupted(error);
    });
  });
}
