import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { Secret } from "#base/secret.ts";
import { startTestProxy } from "#test/support/test-proxy.ts";
import { requestSmall } from "./http-request.ts";

test("a backend behind a tunnel does not get the credentials of the proxy", async (context) => {
  await using backend = createServer(({ headers }, response) => response.end(headers["proxy-authorization"] ?? "none"));
  await once(backend.listen(0, "127.0.0.1"), "listening");
  await using tunnel = await startTestProxy();
  const { body } = await requestSmall({
    url: `http://127.0.0.1:${(backend.address() as AddressInfo).port}/`,
    proxy: { ...tunnel.proxy, authorization: new Secret("Basic dTpw") },
    signal: context.signal,
  });
  assert.equal(tunnel.requests.length, 1);
  assert.equal(body.toString(), "none");
});
