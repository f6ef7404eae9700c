/** The real HAProxy reads what we plan from arbitrary text, and takes all of it for data. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { matchRoute } from "#model/network/match-route.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createProxyScene } from "#test/support/proxy-scene.ts";
import { get } from "#test/support/proxy-traffic.ts";

const special = fc.constantFrom(...` \t\r\n\0#"'\\$%{}[](),;:|<@*!é`.split(""), "%[src]", "<<", "\n\n");
const oddText = fc.tuple(special, fc.string({ unit: "binary", maxLength: 4 })).map((parts) => parts.join(""));
const host = fc.constantFrom("a.test", "a.test.a", "a.a.test", "b.a.test", "if", "default");
const segment = fc.constantFrom("a", "aa", "A", "-i", "a.~_", "if");
const path = fc.array(segment, { maxLength: 2 }).map((segments) => `/${segments.join("/")}`);
const route = fc.record({
  host: fc.oneof(host, fc.constantFrom("*.test", "*.a.test")),
  path,
  serviceId: fc.constantFrom("one", "two", "three"),
});
const damage = fc.tuple(
  fc.constantFrom(
    "id",
    "name",
    "host",
    "path",
    "project",
    "certificateId",
    "floatingAddress",
    "aliases",
    "trustedProxies",
  ),
  oddText,
);

describe("any text in routes, services and certificates", { skip: skipWithoutRoot() }, () => {
  test("is refused or has no meaning, in commands and in a configuration, and requests follow the model", async () => {
    await using scene = await createProxyScene();
    for (const id of ["one", "two", "three"]) {
      scene.setService(id);
      await scene.addVm(id, id);
    }
    const { issued, ...certificate } = await scene.setCertificate("shop");
    let hostPort = 9000;
    const example = fc.record({
      routes: fc.uniqueArray(route, { selector: (one) => one.host + one.path, minLength: 8, maxLength: 20 }),
      damages: fc.array(damage, { minLength: 30, maxLength: 30 }),
      requests: fc.array(fc.record({ host, path }), { minLength: 20, maxLength: 20 }),
      text: oddText,
      needsProcess: fc.boolean(),
    });
    const property = fc.asyncProperty(example, async ({ routes, damages, requests, text, needsProcess }) => {
      scene.routes.clear();
      for (const [index, one] of routes.entries()) scene.setRoute(`good-${index}`, one.serviceId, one);
      for (const [index, [field, odd]] of damages.entries()) {
        const value = `${field === "path" ? "/" : ""}odd-${index}${odd}`;
        const isList = field === "aliases" || field === "trustedProxies";
        scene.setRoute(`odd-${index}`, "one", { [field]: isList ? [value] : value });
      }
      const moved = {
        id: "moved",
        name: "moved",
        project: "shop",
        host: "moved.example",
        path: "/",
        certificateId: undefined,
      };
      scene.redirects.set("moved", { ...moved, url: `https://a.test/${text}|` });
      const secure = `${++hostPort}.example`;
      scene.setRoute("secure", "two", { host: secure, certificateId: "shop" });
      const chainPem = `${text}\n\n${issued.chainPem.replaceAll("\n", "\r\n\n")}${text}`;
      scene.certificates.set("shop", { ...certificate, name: text, issued: { ...issued, chainPem } });
      scene.certificates.set("odd", { ...certificate, id: "odd", issued: undefined, challengeThumbprint: text });
      if (needsProcess) scene.setService("one", { name: text, hostPort });
      await scene.apply();

      const problems = await scene.proxy.problemsOf("shop");
      assert.deepEqual(
        problems.map((problem) => /ignores route (odd-\d+)/.exec(problem)?.[1] ?? problem),
        damages.map((_, index) => `odd-${index}`),
      );
      assert.equal(await get(`https://${secure}`), "two");
      assert.equal(await get("http://moved.example"), "404");
      for (const request of requests) {
        const url = `http://${request.host}${request.path}`;
        assert.equal(await get(url), matchRoute(routes, request)?.serviceId ?? "404", url);
      }
    });
    await fc.assert(property, { numRuns: 12, endOnFailure: true });
  });
});
