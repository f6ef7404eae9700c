/** What clients and applications see of the real proxy. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { globSync, readFileSync, realpathSync, statSync } from "node:fs";
import { Agent } from "node:http";
import { connect } from "node:net";
import { buffer } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { Client, credentials, Server, ServerCredentials, type ServerDuplexStream } from "@grpc/grpc-js";
import { askProxyStatus, proxyStatusDirOf } from "#network/proxy/proxy-status.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { runIn } from "#test/support/network-lab.ts";
import { createProxyScene, OWN_NETWORK, type ProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, HTTPS_PORT, openHttp2, openWebSocket, PORTS, send } from "#test/support/proxy-traffic.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";
import { isInMemory } from "#process/memory-folder.ts";

let scene: ProxyScene;
const times = (count: number, ask: () => Promise<string>) => Array.fromAsync({ length: count }, () => ask());

/** A service with a route of its name, and the VMs NAME-1 and NAME-2. */
async function addPair(name: string, values: Parameters<ProxyScene["setService"]>[1] = {}) {
  scene.setService(name, values);
  scene.setRoute(name, name);
  const vms = [await scene.addVm(`${name}-1`, name), await scene.addVm(`${name}-2`, name)] as const;
  await scene.apply();
  return vms;
}

describe("the proxy", { skip: skipWithoutRoot() }, () => {
  before(async () => {
    scene = await createProxyScene();
    for (const name of ["web", "api", "blog"]) {
      scene.setService(name, { networkId: name === "blog" ? "blog" : "shop" });
      scene.setRoute(name, name);
      await scene.addVm(name, name);
    }
    await scene.setCertificate("shop");
    scene.setRoute("secure", "web", { certificateId: "shop" });
    await scene.apply();
    assert.equal(await scene.problems(), "");
  });
  after(() => scene[Symbol.asyncDispose]());

  test("has its own user and no capability, and its keys are in memory, where nobody else can read them", () => {
    const status = readFileSync(`/proc/${scene.newest().identity.pid}/status`, "utf8");
    assert.match(status, /^Uid:(\t[1-9]\d+){4}$/m);
    for (const set of ["Prm", "Eff", "Amb"]) assert.match(status, new RegExp(`^Cap${set}:\t0+$`, "m"));
    assert.match(status, /^NoNewPrivs:\t1\nSeccomp:\t2$/m);
    const keys = realpathSync(`${scene.runDir}/proxy/keys`);
    const paths = new Set(globSync([`${scene.runDir}/proxy/**`, `${keys}/**`]).map((path) => realpathSync(path)));
    const withKeys = [...paths].filter(
      (path) => statSync(path).isFile() && readFileSync(path, "utf8").includes("PRIVATE KEY"),
    );
    assert.ok(withKeys.every(isInMemory));
    assert.equal(statSync(keys).mode & 0o077, 0);
    assert.deepEqual(
      withKeys.map((path) => statSync(path).mode & 0o007),
      [0, 0],
    );
    assert.equal(statSync(`${scene.runDir}/proxy`).mode & 0o077, 0);
  });

  test("chooses the route by the host and the longest path, and exact names before wildcards", async () => {
    scene.setRoute("v1", "api", { host: "web.test", path: "/api" });
    scene.setRoute("docs", "web", { host: "web.test", path: "/api/docs" });
    scene.setRoute("cafe", "api", { host: "web.test", path: "/caf%C3%A9%20bar" });
    scene.setRoute("any", "web", { host: "*.apps.test" });
    scene.setRoute("one", "api", { host: "one.apps.test", path: "/api" });
    await scene.apply();
    const cases = [
      ...["web.test / web", "web.test /api api", "web.test /api?a=/docs api", "web.test /api/x api"],
      ...["web.test /apix web", "web.test /API web", "web.test /api/docs/x web", "WEB.test.:8080 /api api"],
      ...["web.test /café%20bar/x api", "web.test /caf%c3%a9%20bar api"],
      ...["web.testx / 404", "x.web.test / 404", "apps.test / 404", "a.b.apps.test / 404"],
      ...["two.apps.test /api web", "one.apps.test /api api", "one.apps.test /x web"],
    ];
    for (const [host, path, expected] of cases.map((line) => line.split(" "))) {
      assert.equal(await get(`http://any${path}`, { headers: { host } }), expected, `${host}${path}`);
    }
  });

  test("spreads the requests of one connection, with each version of HTTP on either side", async () => {
    await addPair("pair");
    scene.setRoute("pair2", "pair", { protocol: "http2", targetPort: PORTS.http2 });
    scene.setRoute("pairs", "pair", { certificateId: "shop" });
    await scene.apply();
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    const evenly = ["pair-1", "pair-1", "pair-2", "pair-2"];
    for (const origin of ["http://pair.test", "http://pair2.test", "https://pairs.test"]) {
      using client = openHttp2(origin);
      assert.deepEqual((await times(4, client.get)).toSorted(), evenly, origin);
      if (origin.startsWith("http:"))
        assert.deepEqual((await times(4, () => get(origin, { agent }))).toSorted(), evenly);
    }
    agent.destroy();
  });

  test("carries WebSockets and streams of gRPC, which may be silent for longer than the route's timeout", async (context) => {
    const [server, encode] = [new Server(), (text: string) => Buffer.from(text)];
    const echo = (call: ServerDuplexStream<string, string>) =>
      call
        .on("data", (text) => call.write(`${text}!`))
        .on("end", () => call.emit("error", { code: 9, details: "done" }));
    server.register("/Echo/Chat", echo, encode, String, "bidi");
    await promisify(server.bindAsync.bind(server))(
      `${scene.members.get("api")?.address}:3004`,
      ServerCredentials.createInsecure(),
    );
    const client = new Client(`127.0.0.1:${HTTP_PORT}`, credentials.createInsecure(), {
      "grpc.default_authority": "grpc.test",
      "grpc.enable_http_proxy": 0,
    });
    context.after(() => [client.close(), server.forceShutdown()]);
    scene.setRoute("grpc", "api", { targetPort: 3004, timeoutMs: 100 });
    scene.setRoute("hasty", "web", { timeoutMs: 2_000, certificateId: "shop" });
    await scene.apply();
    using socket = await openWebSocket("hasty.test", true);
    const call = client.makeBidiStreamRequest("/Echo/Chat", encode, String);
    call.write("one");
    assert.deepEqual(await once(call, "data"), ["one!"]);

    const { status, body } = await send("https://hasty.test/hold");
    assert.deepEqual([status, body], [504, "The application did not answer within the route's timeout.\n"]);

    assert.equal(await socket.ask(), "web");
    call.write("two");
    assert.deepEqual(await once(call, "data"), ["two!"]);
    assert.match(String(await once(call.end(), "error")), /FAILED_PRECONDITION: done/);
  });

  test("tells the application the client's address, whatever the client claims", async () => {
    const names = [
      "X-Forwarded-For",
      "X-Forwarded-Proto",
      "X-Forwarded-Host",
      "X-Forwarded-Port",
      "Forwarded",
      "X-Real-IP",
      "X_Forwarded_For",
      "X-Forwarded_Host",
      "X_Real_IP",
    ];
    const headers = Object.fromEntries(names.map((name) => [name, ["forged", "forged"]]));
    for (const [scheme, host] of [
      ["http", "web.test"],
      ["https", "secure.test"],
    ]) {
      const seen = await get(`${scheme}://${host}/headers`, { headers, localAddress: "127.0.0.77" });
      assert.doesNotMatch(seen, /forged/);
      assert.partialDeepStrictEqual(JSON.parse(seen), {
        host,
        "x-forwarded-for": "127.0.0.77",
        "x-forwarded-proto": scheme,
        forwarded: `for=127.0.0.77;proto=${scheme}`,
      });
    }
  });

  test("answers a client with HTTP/1.1 if it offers an upgrade to HTTP/2", async () => {
    assert.equal(await get("http://web.test", { headers: { connection: "upgrade", upgrade: "h2c" } }), "web");
  });

  test("passes TCP on after the client has closed its direction, with the PROXY protocol if that is wanted", async () => {
    const echo = () => buffer(connect({ host: "127.0.0.1", port: 9000, localAddress: "127.0.0.77" }).end("hello"));
    await addPair("raw", { hostPort: 9000, targetPort: PORTS.echo });
    assert.equal(String(await echo()), "hello");
    scene.setService("raw", { hostPort: 9000, targetPort: PORTS.echo, sendsProxyHeader: true });
    await scene.apply();
    const bytes = await echo();
    assert.deepEqual(
      [bytes.toString("latin1", 0, 12), bytes.subarray(16, 20).join("."), String(bytes.subarray(-5))],
      ["\r\n\r\n\0\r\nQUIT\n", "127.0.0.77", "hello"],
    );
  });

  test("offers a certificate only for the hosts of its routes, and serves only its project through it", async () => {
    assert.equal(await get("https://blog.test"), "EPROTO");
    assert.equal(await get("https://secure.test", { headers: { host: "blog.test" } }), "421");
    await scene.setCertificate("blog", { project: "blog" });
    scene.setRoute("posts", "blog", { host: "*.posts.test", certificateId: "blog" });
    scene.setRoute("thief", "blog", { certificateId: "shop" });
    await scene.apply();
    assert.partialDeepStrictEqual(await send("https://a.posts.test"), { subject: "blog", body: "blog" });
    assert.partialDeepStrictEqual(await send("https://secure.test"), { subject: "shop", body: "web" });
    assert.equal(await get("https://thief.test"), "EPROTO");
  });

  test("redirects to HTTPS, except for the challenges of ACME", async () => {
    const ordered = { id: "new", name: "new", project: "shop", issued: undefined, challengeThumbprint: "Th-umb_1" };
    scene.certificates.set("new", { ...ordered, hosts: ["secure.test", "unrouted.test"] });
    scene.setRoute("early", "web", { certificateId: "new" });
    await scene.apply();
    const location = `https://secure.test:${HTTPS_PORT}/a?b=c`;
    assert.partialDeepStrictEqual(await send("http://secure.test/a?b=c"), { status: 308, headers: { location } });
    const challenge = (host: string, token: string) => get(`http://${host}.test/.well-known/acme-challenge/${token}`);
    for (const host of ["secure", "unrouted"]) assert.equal(await challenge(host, "to-K_1"), "to-K_1.Th-umb_1");
    assert.deepEqual(
      [await challenge("secure", "a.b"), await challenge("other", "a"), await challenge("blog", "a")],
      ["404", "404", "blog"],
    );
    assert.match((await send("http://early.test")).body, /certificate is not ready/);
  });

  test("serves a host without TLS until its first certificate is issued, unless the host has another", async () => {
    const issued = await scene.setCertificate("first");
    const pending = { ...issued, pendingHosts: ["first.test", "secure.test"] };
    scene.setRoute("first", "web", { certificateId: "first" });
    scene.setRoute("admin", "web", { host: "secure.test", path: "/admin", certificateId: "first" });
    for (const [certificate, expected] of [
      [{ ...pending, issued: undefined }, ["web", "EPROTO", "308"]],
      [pending, ["web", "EPROTO", "308"]],
      [issued, ["308", "web", "308"]],
    ] as const) {
      scene.certificates.set("first", certificate);
      await scene.apply();
      const urls = ["http://first.test", "https://first.test", "http://secure.test/admin"];
      assert.deepEqual(await Promise.all(urls.map((url) => get(url))), expected);
    }
  });
});

test(
  "the proxy offers the certificate of a host's route with the shortest path",
  { skip: skipWithoutRoot() },
  async () => {
    await using own = await createProxyScene();
    own.setService("web");
    await own.addVm("web", "web");
    for (const [id, path] of Object.entries({ deep: "/a/b", root: "/", api: "/a" })) {
      await own.setCertificate(id);
      own.setRoute(`mixed-${id}`, "web", { host: "mixed.test", path, certificateId: id });
      await own.apply();
    }
    assert.equal((await send("https://mixed.test/a/b")).subject, "root");
    own.routes.delete("mixed-root");
    await own.apply();
    assert.equal((await send("https://mixed.test/a/b")).subject, "api");
  },
);

describe("the proxy, when VMs fail,", { skip: skipWithoutRoot() }, () => {
  before(async () => void (scene = await createProxyScene()));
  after(() => scene[Symbol.asyncDispose]());

  test("skips VMs that are dead or silent until they are back, and says when there is none", async () => {
    const [dead, silent] = await addPair("weak", { hostPort: 9001 });
    await scene.addVm("weak-3", "weak");
    await scene.apply();
    dead.kill();
    await silence(silent.address);
    for (const url of ["http://weak.test", "http://any:9001"]) {
      const answers = await Promise.all(Array.from({ length: 10 }, () => times(5, () => get(url, { method: "POST" }))));
      assert.deepEqual(new Set(answers.flat()), new Set(["weak-3"]));
    }
    await Promise.all([dead.listen(), runIn(OWN_NETWORK, ["nft", "delete table silence"])]);
    const seen = new Set<string>();
    await waitFor("all three", async () => seen.add(await get("http://weak.test")).size === 3);
    for (const name of seen) assert.ok(scene.members.delete(name), name);
    await scene.apply();
    assert.partialDeepStrictEqual(await send("http://weak.test"), {
      status: 503,
      body: "No VM of this service is ready and accepts connections.\n",
    });
  });

  test("waits for the only VM of a service while it moves, and keeps its floating address", async () => {
    scene.setService("lone", { hostPort: 9002, floatingAddress: "192.0.2.51" });
    scene.setService("halted");
    for (const id of ["lone", "halted"]) scene.setRoute(id, id);
    const vms = [await scene.addVm("lone", "lone"), await scene.addVm("halted", "halted")];
    const member = scene.members.get("lone") ?? assert.fail();
    await scene.apply();
    const process = scene.newest();
    scene.members.set("lone", { ...member, nextNodeId: "node-2" });
    await scene.apply();
    await silence(...vms.map(({ address }) => address));
    const answers = Promise.all([get("http://lone.test", { method: "POST" }), get("http://any:9002")]);
    // The proxy gives up on a VM that is silent without a move.
    assert.deepEqual(await times(2, () => get("http://halted.test")), ["503", "503"]);
    assert.equal(
      await askProxyStatus(proxyStatusDirOf(scene.runDir), ["lone"], AbortSignal.timeout(DEADLINE_MS)),
      "serving",
    );
    scene.members.set("lone", member);
    await scene.apply();
    await runIn(OWN_NETWORK, ["nft", "delete table silence"]);
    assert.deepEqual(await answers, ["lone", "lone"]);
    assert.equal(scene.newest(), process);
  });

  test("tells the holder of a floating address whether it reaches a VM, and still tries those that look dead", async () => {
    const vms = await addPair("float", { floatingAddress: "192.0.2.50" });
    const status = () => askProxyStatus(proxyStatusDirOf(scene.runDir), ["float"], AbortSignal.timeout(DEADLINE_MS));
    assert.deepEqual([await status(), await scene.problems()], ["serving", ""]);
    await silence(...vms.map(({ address }) => address));
    await waitFor("the silence", async () => (await status()) === "unreachable");
    for (const vm of vms) vm.kill();
    await runIn(OWN_NETWORK, ["nft", "delete table silence"]);
    await waitFor("the refusals", async () => (await status()) === "serving");
    await Promise.all(vms.map((vm) => vm.listen()));
    assert.match(await get("http://float.test"), /^float-/);
  });
});

function silence(...addresses: readonly string[]): Promise<string> {
  return runIn(OWN_NETWORK, [
    "nft",
    `table silence { chain in { type filter hook input priority 0; ip daddr { ${addresses.join()} } drop; }; }`,
  ]);
}
