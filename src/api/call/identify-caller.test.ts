import assert from "node:assert/strict";
import { test } from "node:test";
import { Secret } from "#base/secret.ts";
import type { HttpRequest } from "../transport/http-front.ts";
import { identifyOnTcp, type TcpPolicy } from "./identify-caller.ts";
import { foreignRules } from "./method-rules.ts";

const policy = { allowedHosts: [], tokenFile: "token", plainFromAnywhere: false } as unknown as TcpPolicy;

for (const [remoteAddress, principal] of [
  ["127.0.0.1", "owner"],
  ["192.0.2.1", "anonymous"],
]) {
  test(`a caller from ${remoteAddress} with the token stays ${principal} when its connection is closed`, () => {
    const identify = identifyOnTcp(new Secret("the-token"), policy, undefined);
    const headers = { host: "localhost", authorization: "Bearer the-token" };
    const principalWith = (socket: object | undefined) =>
      identify({ headers, socket } as HttpRequest, foreignRules).caller.principal.kind;
    assert.deepEqual([principalWith({ remoteAddress }), principalWith(undefined)], [principal, principal]);
  });
}
