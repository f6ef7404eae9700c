/** Aliases, redirects, stripped prefixes, sticky sessions and trusted load balancers, with the real proxy. */
import assert from "node:assert/strict";
import { Agent } from "node:http";
import { after, before, describe, test } from "node:test";
import type { RouteRedirect } from "#model/network/network.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createProxyScene, type ProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTPS_PORT, openHttp2, send } from "#test/support/proxy-traffic.ts";

let scene: ProxyScene;

function setRedirect(id: string, url: string, values: Partial<RouteRedirect> = {}): void {
  const entrance = { id, name: id, project: "shop", host: `${id}.test`, path: "/", certificateId: undefined };
  scene.redirects.set(id, { ...entrance, url, ...values });
}

async function locationOf(...request: Parameters<typeof send>): Promise<string> {
  const { status, headers } = await send(...request);
  return `${status} ${headers.location}`;
}

describe("a route", { skip: skipWithoutRoot() }, () => {
  before(async () => {
    scene = await createProxyScene();
    await scene.setCertificate("shop");
  });
  after(() => scene[Symbol.asyncDispose]());

  test("redirects without any service, and keeps the rest of the path and the query", async () => {
    setRedirect("www", "https://shop.test", { aliases: ["old.test"] });
    setRedirect("news", "http://blog.test:81/a%20b", { host: "www.test", path: "/news" });
    setRedirect("safe", "https://shop.test", { certificateId: "shop" });
    await scene.apply();
    for (const [url, location] of [
      ["http://www.test", "https://shop.test/"],
      ["http://old.test/a/b?c=|/%25[src]", "https://shop.test/a/b?c=|/%25[src]"],
      ["http://www.test//other.test", "https://shop.test//other.test"],
      ["http://www.test/news", "http://blog.test:81/a%20b"],
      ["http://www.test/news/1?a=b", "http://blog.test:81/a%20b/1?a=b"],
      ["http://www.test/newsy", "https://shop.test/newsy"],
      ["http://safe.test/a", `https://safe.test:${HTTPS_PORT}/a`],
      ["https://safe.test/a", "https://shop.test/a"],
    ] as const)
      assert.equal(await locationOf(url), `308 ${location}`, url);
  });

  test("answers at each of its names", async () => {
    scene.setService("web");
    await scene.addVm("web", "web");
    scene.setRoute("many", "web", { aliases: ["second.test", "*.third.test"], certificateId: "shop" });
    await scene.apply();
    for (const host of ["many.test", "second.test", "a.third.test"])
      assert.deepEqual([await get(`https://${host}`), await get(`http://${host}`)], ["web", "308"]);
  });

  test("strips its prefix, and only that", async () => {
    scene.setRoute("api", "web", { path: "/v1.0/api", stripsPrefix: true });
    scene.setRoute("whole", "web", { stripsPrefix: true });
    scene.setRoute("keys", "web", { path: "/keys", stripsPrefix: true, certificateId: "shop" });
    await scene.apply();
    using client = openHttp2("http://api.test");
    for (const [sent, seen] of [
      ["/v1.0/api?url", "/?url"],
      ["/v1.0/api/?url", "/?url"],
      ["/v1.0/api/v1.0/api/url%20|/?a=/v1.0/api", "/v1.0/api/url%20|/?a=/v1.0/api"],
    ] as const)
      assert.deepEqual([await get("http://api.test", { path: sent }), await client.get(sent)], [seen, seen]);
    assert.equal(await get("http://whole.test/a/url"), "/a/url");
    assert.equal(await locationOf("http://keys.test/keys/a"), `308 https://keys.test:${HTTPS_PORT}/keys/a`);
    const headers = { "x-forwarded-prefix": "/forged" };
    assert.match(await get("https://keys.test/keys/headers", { headers }), /"x-forwarded-prefix":"\/keys"/);
  });

  test("keeps a client with its VM while that serves, and leaves other routes alone", async () => {
    scene.setService("cart");
    scene.setRoute("cart", "cart", { isSticky: true });
    scene.setRoute("loose", "cart");
    await scene.apply();
    const vms = await Array.fromAsync(["one", "two", "three"], (name) => scene.addVm(name, "cart"));
    await scene.apply();
    let cookie = "";
    async function visit(host = "cart.test"): Promise<string> {
      const { body, headers } = await send(`http://${host}`, { headers: { cookie: `a=b; ${cookie}` } });
      const [given] = headers["set-cookie"] ?? [];
      cookie = given?.replace(/;.*/, "") ?? cookie;
      return given === undefined ? body : `${body} with a cookie`;
    }
    const visits = async (host?: string) => [...new Set(await Array.fromAsync({ length: 6 }, () => visit(host)))];
    async function expectNewVm() {
      const seen = await visits();
      assert.deepEqual(seen, [`${seen[1]} with a cookie`, seen[1]]);
      return vms.find(({ name }) => name === seen[1]) ?? assert.fail(seen.join());
    }
    const first = await expectNewVm();
    assert.deepEqual((await visits("loose.test")).toSorted(), ["one", "three", "two"]);
    scene.members.delete(first.name);
    await scene.apply();
    (await expectNewVm()).kill();
    await expectNewVm();
    cookie = cookie.replace(/=.*/, "=web");
    await expectNewVm();
  });

  test("believes the headers of its own load balancers, and of nobody else", async (context) => {
    const trustedProxies = ["127.0.0.64/27", "10.0.0.0/8"];
    scene.setRoute("behind", "web", { trustedProxies });
    scene.setRoute("secure", "web", { trustedProxies, certificateId: "shop", path: "/a", stripsPrefix: true });
    scene.setRoute("direct", "web");
    await scene.apply();
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    context.after(() => agent.destroy());
    const claims = {
      "x-forwarded-proto": "https",
      "x-forwarded-host": "a.test",
      "x-real-ip": "forged",
      x_forwarded_host: "forged",
    };
    for (const [host, localAddress, chain, client, isTrusted] of [
      ["behind", "127.0.0.95", "192.0.2.66, 198.51.100.7", "198.51.100.7", true],
      ["behind", "127.0.0.95", "192.0.2.66, 198.51.100.8:4711, 10.1.2.3", "198.51.100.8", true],
      ["behind", "127.0.0.95", "192.0.2.66, 2001:db8::7", "2001:db8::7", true],
      ["behind", "127.0.0.95", "192.0.2.66, a00::7", "a00::7", true],
      ["behind", "127.0.0.95", "192.0.2.66, unknown", "127.0.0.95", true],
      ["direct", "127.0.0.95", "192.0.2.66", "127.0.0.95", false],
      ["behind", "127.0.0.96", "192.0.2.66", "127.0.0.96", false],
      ["behind", "127.0.0.63", "10.1.2.3", "127.0.0.63", false],
    ] as const) {
      const headers = { ...claims, "x-forwarded-for": chain };
      const text = await get(`http://${host}.test/headers`, { agent, localAddress, headers });
      assert.doesNotMatch(text, /forged/);
      const [seen, scheme] = [JSON.parse(text), isTrusted ? "https" : "http"];
      assert.deepEqual(
        [seen["x-forwarded-for"], seen["x-forwarded-proto"], seen["x-forwarded-host"], seen.forwarded],
        [
          client,
          scheme,
          isTrusted ? "a.test" : undefined,
          `for=${client.includes(":") ? `"[${client}]"` : client};proto=${scheme}`,
        ],
      );
    }
    const secure = (localAddress: string, scheme: string) =>
      get("http://secure.test/a/url", { localAddress, headers: { "x-forwarded-proto": scheme } });
    const answers = [secure("127.0.0.64", "https"), secure("127.0.0.64", "http"), secure("127.0.0.96", "https")];
    assert.deepEqual(await Promise.all(answers), ["/url", "308", "308"]);
  });
});
