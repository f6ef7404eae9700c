import assert from "node:assert/strict";
import { test } from "node:test";
import { hideTokensInPath } from "./path-tokens.ts";

test("a path loses what may be a token", () => {
  for (const [path, shown] of [
    ["/reset/MQ/c3k9x2-5f2b7c1d9e8a4b6c0d1e2f3a4b5c6d7e/", "/reset/MQ/(not shown)/"],
    ["/bot123456:AAExampleNotARealToken0123456789ab/update", "/(not shown)/update"],
    ["/invitations/7b1f6c52-0c0e-4d0b-9a55-3f1d2c4b5a69", "/invitations/(not shown)"],
  ] as const)
    assert.equal(hideTokensInPath(path), shown);
});

test("a path keeps its words, numbers and file names", () => {
  for (const path of ["/", "/orders/4711/items", "/blog/2027/how-we-moved-our-shop-to-vms", "/assets/app.3f9c01ab.js"])
    assert.equal(hideTokensInPath(path), path);
});
