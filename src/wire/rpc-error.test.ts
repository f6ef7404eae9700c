import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { fromRpcError } from "./rpc-error.ts";

test("the advice to start a node is only given if nobody listens at its address", () => {
  const hintFor = (code: string): string => {
    const cause = Object.assign(new Error(code), { code, syscall: "connect" });
    return fromRpcError(new ConnectError(code, Code.Unavailable, undefined, undefined, cause)).hint ?? "";
  };
  for (const code of ["ECONNREFUSED", "ENOENT"]) assert.match(hintFor(code), /`blixard node run` starts it/);
  for (const code of ["ETIMEDOUT", "ECONNRESET"]) assert.match(hintFor(code), /^The node may be busy/);
  assert.match(fromRpcError(new ConnectError("PING timed out", Code.Unavailable)).hint ?? "", /^The node may be busy/);
});
