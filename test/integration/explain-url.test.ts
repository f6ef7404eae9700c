/** `explain connection` for a URL. Each test gives the nodes' answers. Both nodes have the address 10.0.0.1. */
import assert from "node:assert/strict";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { planRequest } from "#control/network/plan-request.ts";
import type { NodePlanes } from "#network/network-plane.ts";
import { prepareShop, quietNode } from "#test/support/network-api.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";

const explain = (words: string, address = "10.0.0.1") => `explain connection ${words} --resolve ${address}`;

async function prepare(context: TestContext, planes?: Partial<NodePlanes>) {
  const scene = await prepareShop(context, planes);
  await scene.succeed("service create web --network shop --select app=web --port 80:8080");
  await scene.succeed("route create shop --host shop.test --path /api --service web");
  return scene;
}

test("it follows the name, the certificate, the route, the service and its member", async (context) => {
  const { api, succeed, fail } = await prepare(context);
  const line = explain("https://ada:password@Shop.test/api/cart?token=1");
  assert.match(await fail(line), /route shop has no certificate/);
  await succeed("certificate create shop --host shop.test");
  await succeed("route update shop --certificate shop");
  assert.match(await fail(line), /certificate shop is not issued for shop.test yet/);
  assert.match(await succeed(explain("http://shop.test/api")), /answers without TLS until certificate shop is issued/);

  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-explain-"));
  const path = join(folder.path, "both.pem");
  const { keyPem, chainPem } = await makeCertificate({ names: ["shop.test"] });
  await writeFile(path, keyPem + chainPem);
  await succeed(`certificate update shop --chain-file ${path} --key-file ${path}`);
  assert.equal(
    (await succeed(line)).replace(/ +last changed.*\n/, "").replace(/2120.*/, "2120"),
    `a client outside can reach https://shop.test/api/cart

ok       name     shop.test leads to node-1, node-2
ok       tls      certificate shop covers shop.test until 2120
ok       route    route shop sends shop.test/api to service web
ok       service  service web sends it to web-1
ok       proxy    the proxy reports no problem on node-1, node-2
ok       rule     no rule names web-1 as its target, so it accepts everything
ok       port     a program in web-1 accepts connections at port 8080
`,
  );
  await succeed("route create plain --host shop.test --service web");
  assert.match(await succeed(explain("https://shop.test/")), /certificate shop covers[^]*route plain sends/);
  assert.match(await succeed(explain("http://shop.test/api")), /redirects the client to HTTPS/);
  const wanted = {
    project: "default",
    source: "outside",
    protocol: "tcp",
    scheme: "https",
    host: "shop.test",
    port: 443,
    path: "/api",
    addresses: [],
  } as const;
  assert.match(
    planRequest(api.cache.snapshot(), wanted, Date.UTC(2121)).steps.at(-1)?.message ?? "",
    /expired at 2120/,
  );
});

test("it stops at the first obstacle", async (context) => {
  const { succeed, fail, run } = await prepare(context);
  const line = explain("http://shop.test/api");
  assert.match(await fail(explain("ftp://shop.test")), /not a URL of HTTP/);
  assert.match(await fail(explain("http://blog.test")), /has no route for blog.test/);
  assert.match(await fail(explain("http://shop.test/apis")), /has the path \/apis; they have \/api/);
  assert.match(await fail(explain("http://shop.test:81/api")), /node-1 answers HTTP only at 0.0.0.0:80/);
  await succeed("network allow shop --from app=db --to app=web");
  assert.match(await fail(line), /no rule allows a client outside to reach web-1 at port 8080/);
  await run("web-1", "node-1", { state: "failed" });
  assert.match(await fail(line), /no VM of service web takes connections/);
  await succeed("route update shop --disabled");
  assert.match(await fail(line), /route shop is disabled/);
});

test("it doubts a name that leads elsewhere, and shows what the nodes report", async (context) => {
  const { succeed, fail } = await prepare(context, {
    inspect: async (nodeId) => ({ ...quietNode, problems: nodeId === "node-2" ? ["port 80 is taken"] : [] }),
  });
  assert.match(await succeed(explain("http://shop.test/api")), /may reach .*: node-2 reports: port 80 is taken/);
  assert.match(await succeed(explain("http://shop.test/api", "127.0.0.1")), /may reach .*port 80 is taken/);
  assert.match(await succeed("route get shop"), /^Problem +node-2: port 80 is taken$/m);
  const floating = explain("http://shop.test/api", "10.0.0.50");
  assert.match(await succeed(floating), /unknown +name .* neither a node nor/);
  await succeed("route update shop --address 10.0.0.50");
  assert.match(await fail(floating), /no node reports that it has the floating address/);
  await succeed("route update shop --host localhost");
  assert.match(await succeed("explain connection http://localhost/api"), /localhost is 127.0.0.1/);
});

test("it follows a URL with a published port to its service or VM", async (context) => {
  const { succeed, fail, run } = await prepare(context);
  await succeed("service update web --publish 8081");
  assert.match(await succeed("explain connection http://127.0.0.1:8081"), /can reach[^]*sends it to web-1/);
  assert.match(await fail(explain("http://shop.test:8081")), /service web publishes port 8081 only at 127.0.0.1/);
  await succeed("service update web --publish 0.0.0.0:8081");
  assert.match(await succeed(explain("http://shop.test:8081")), /can reach/);
  assert.match(await succeed(explain("http://blog.test:8081", "192.0.2.99")), /may reach .* neither a node nor/);

  await succeed("vm create alone --image demo --publish 8082:80");
  assert.match(await fail("explain connection http://localhost:8082"), /alone is pending/);
  await run("alone", "node-1");
  for (const target of ["http://localhost:8082", "outside alone:8082"])
    assert.match(await succeed(`explain connection ${target}`), /VM alone publishes its port 80 at port 8082/);
  assert.match(await fail("explain connection outside alone:80"), /VM alone publishes nothing at port 80/);
});

test("a guest reaches a route as it reaches any machine, and only while the route is served", async (context) => {
  const { succeed, fail } = await prepare(context);
  const line = explain("db http://shop.test/api");
  assert.match(await fail(line), /has no egress/);
  await succeed("network update shop --egress");
  assert.match(await fail(line), /is private[^]*--egress-range/);
  await succeed("network update shop --egress-range 10.0.0.0/24");
  assert.match(await succeed(line), /^db can reach/);
  assert.match(await succeed("explain connection db http://web/"), /web is service web/);
  assert.match(await fail("explain connection db 10.0.0.1:443"), /never reach a node/);
  await succeed("route update shop --disabled");
  assert.match(await fail("explain connection db 10.0.0.1:80"), /never reach a node/);
});
