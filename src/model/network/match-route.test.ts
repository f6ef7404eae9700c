import assert from "node:assert/strict";
import { test } from "node:test";
import { matchRoute } from "./match-route.ts";

test("a request goes to the longest path of its exact name, and otherwise to that of the wildcard", () => {
  const split = (text: string) => ({ text, host: text.replace(/\/.*/, ""), path: text.replace(/^[^/]*/, "") });
  const routes = [
    "*.shop.test/api/v1",
    "*.shop.test/",
    "a.shop.test/",
    "a.shop.test/api",
    "b.shop.test/api",
    "a.shop.test/caf%C3%A9",
  ].map(split);
  for (const [request, route] of [
    ["a.shop.test/api", "a.shop.test/api"],
    ["a.shop.test/api/v1/cart", "a.shop.test/api"],
    ["a.shop.test/apis", "a.shop.test/"],
    ["a.shop.test/API", "a.shop.test/"],
    ["a.shop.test/caf%c3%a9/menu", "a.shop.test/caf%C3%A9"],
    ["b.shop.test/cart", "*.shop.test/"],
    ["shop.test/", undefined],
    ["a.b.shop.test/", undefined],
  ] as const)
    assert.equal(matchRoute(routes, split(request))?.text, route, request);
});
