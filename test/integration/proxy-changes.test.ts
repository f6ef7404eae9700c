/** The real proxy loses no request when something changes, and bad input harms only its owner. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, existsSync, readlinkSync, symlinkSync } from "node:fs";
import { Agent } from "node:http";
import { Agent as TlsAgent } from "node:https";
import { connect, createServer } from "node:net";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import { networkProgramUp } from "#gen/telemetry/metrics.ts";
import { askProxyStatus, proxyStatusDirOf } from "#network/proxy/proxy-status.ts";
import { findTool } from "#process/find-tool.ts";
import { isAlive } from "#process/identity.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { labTools } from "#test/support/network-lab.ts";
import { createProxyScene, type ProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, openHttp2, openWebSocket, send, startSteadyClients } from "#test/support/proxy-traffic.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";

/** Two projects with one VM each. That of `shop` also answers with TLS, and at a published port. */
async function startSites(...options: Parameters<typeof createProxyScene>) {
  const scene = await createProxyScene(...options);
  scene.setService("web", { hostPort: 9000 });
  scene.setService("blog", { networkId: "blog" });
  for (const name of ["web", "blog"]) scene.setRoute(name, name);
  scene.setRoute("secure", "web", { certificateId: "shop" });
  await scene.setCertificate("shop");
  const vms = { web: await scene.addVm("web", "web"), blog: await scene.addVm("blog", "blog") };
  await scene.apply();
  return Object.assign(scene, vms);
}

const statusOf = ({ runDir }: ProxyScene) =>
  askProxyStatus(proxyStatusDirOf(runDir), [], AbortSignal.timeout(DEADLINE_MS));

/** A new port needs a new process. */
async function addPort(scene: ProxyScene, hostPort: number, networkId = "shop"): Promise<void> {
  scene.setService(`port-${hostPort}`, { hostPort, networkId });
  await scene.apply();
}

function startClients(scene: ProxyScene) {
  const [agent, tlsAgent] = [new Agent({ keepAlive: true }), new TlsAgent({ keepAlive: true })];
  const http2 = openHttp2("https://secure.test");
  const requests = {
    "new connections": () => get("http://web.test", { method: "POST" }),
    "one connection": () => get("http://web.test", { method: "POST", agent }),
    "new TLS connections": () => get("https://secure.test"),
    "one TLS connection": () => get("https://secure.test", { agent: tlsAgent }),
    "HTTP/2": http2.get,
    "a second stream": http2.get,
    TCP: () => get("http://any:9000"),
    status: () => statusOf(scene),
  };
  return startSteadyClients(requests, /^web|^serving$/);
}

describe("a change of the proxy", { skip: skipWithoutRoot() }, () => {
  test("needs no new process and loses no request if it is one of members, routes or certificates", async (context) => {
    await using scene = await startSites();
    const { id } = scene.newest();
    using clients = startClients(scene);
    let vm = scene.web;
    for (let round = 0; round < 4; round++) {
      const old = vm;
      vm = await scene.addVm(`web-${round}`, "web");
      await scene.setCertificate("shop", { subject: `round-${round}` });
      scene.members.delete(old.name);
      scene.setRoute("moving", "web", { host: `${round}.test`, certificateId: "shop" });
      scene.setRoute("web", "web", { timeoutMs: 60_000 + round });
      await scene.apply();
      await waitFor("its last request", async () => (await scene.proxy.usesOf("shop", old.address)).inProgress === 0);
      old.kill();
      assert.partialDeepStrictEqual(await send(`https://${round}.test`), { subject: `round-${round}`, body: vm.name });
      assert.equal(await get(`https://${round - 1}.test`), "EPROTO");
    }
    const { count, failures } = await clients.stop();
    context.diagnostic(`${count} requests`);
    assert.deepEqual([failures, scene.newest().id, await scene.problems()], [[], id, ""]);
  });

  test("holds requests and connections while the only VM of a service restarts a program", async () => {
    await using scene = await startSites();
    const { id } = scene.newest();
    using clients = startClients(scene);
    let vm = scene.web;
    for (let round = 0; round < 3; round++) {
      const old = vm;
      const member = scene.members.get(old.name) ?? assert.fail();
      scene.members.set(old.name, { ...member, serviceIds: [], awaitingServiceIds: member.serviceIds });
      await scene.apply();
      await waitFor("its last request", async () => (await scene.proxy.usesOf("shop", old.address)).inProgress === 0);
      old.kill();
      const held = [get("http://web.test"), get("http://any:9000")];
      assert.equal(await get("http://blog.test"), "blog");
      if (round === 1) await scene.restart();
      scene.members.delete(old.name);
      vm = await scene.addVm(`web-${round}`, "web");
      await scene.apply();
      assert.deepEqual(await Promise.all(held), [vm.name, vm.name]);
    }
    assert.deepEqual([(await clients.stop()).failures, scene.newest().id], [[], id]);
    scene.members.delete(vm.name);
    await scene.apply();
    assert.equal((await send("http://web.test")).status, 503);
  });

  test("loses no request if a published port becomes a route, and returns", async () => {
    await using scene = await createProxyScene();
    scene.setService("web", { hostPort: HTTP_PORT });
    await scene.addVm("web", "web");
    await scene.apply();
    const agent = new Agent({ keepAlive: true });
    const requests = {
      "new connections": () => get("http://web.test", { method: "POST" }),
      "one connection": () => get("http://web.test", { method: "POST", agent }),
    };
    using clients = startSteadyClients(requests, /^web/);
    for (const protocol of ["http", "tcp", "http", "tcp"] as const) {
      scene.setService("web", protocol === "tcp" ? { hostPort: HTTP_PORT } : {});
      if (protocol === "http") scene.setRoute("web", "web");
      else scene.routes.delete("web");
      await scene.apply();
      assert.equal(scene.proxy.listenerState({ hostAddress: "127.0.0.1", hostPort: HTTP_PORT }, protocol), "open");
      for (let round = 0; round < 20; round++) assert.equal(await get("http://web.test"), "web");
    }
    assert.deepEqual((await clients.stop()).failures, []);
  });

  test("loses no request and no WebSocket with new ports, a new daemon and a new HAProxy", async (context) => {
    await using scene = await startSites();
    using socket = await openWebSocket("web.test");
    using clients = startClients(scene);
    const ids = new Set<string>();
    for (let round = 0; round < 6; round++) {
      await addPort(scene, 9100 + round);
      ids.add(scene.newest().id);
    }
    assert.equal(ids.size, 6);
    await scene.restart();
    await scene.apply();
    assert.ok(ids.has(scene.newest().id));

    // Another installation, as after an upgrade of the package. It finds its libraries in the same way.
    const cacheDir = await createTestFolder("blixard-haproxy-");
    const [installed, upgraded] = [findTool("haproxy", labTools), join(cacheDir, "root/usr/sbin/haproxy")];
    cpSync(installed, upgraded);
    symlinkSync(join(installed, "../../lib"), join(upgraded, "../../lib"));
    await scene.restart(undefined, {
      tools: { cacheDir, path: `${dirname(upgraded)}:${labTools.path}:${dirname(findTool("slirp4netns", labTools))}` },
    });
    await scene.apply();
    assert.equal(readlinkSync(`/proc/${scene.newest().identity.pid}/exe`), upgraded);

    await waitFor("the end of all old processes but the WebSocket's", () => scene.proxy.processes().length === 2);
    const { count, failures } = await clients.stop();
    context.diagnostic(`${count} requests`);
    assert.deepEqual([failures, await socket.ask()], [[], "web"]);
  });

  test("reaches the idle connections of a replaced process, and its requests still count", async () => {
    await using scene = await startSites();
    const [agent, blogAgent] = [new Agent({ keepAlive: true }), new Agent({ keepAlive: true })];
    await Promise.all([get("http://web.test", { agent }), get("http://blog.test", { agent: blogAgent })]);
    const slow = get("http://web.test/hold");
    await waitFor("the slow request", () => scene.web.held.length === 1);
    const old = scene.newest();
    scene.setService("news", { networkId: "blog" });
    await Promise.all([scene.addVm("news", "news"), scene.addVm("web-2", "web")]);
    scene.setRoute("blog", "news");
    assert.deepEqual(await scene.proxy.usesOf("shop", scene.web.address), { isMember: true, inProgress: 1 });
    scene.members.delete("web");
    await scene.apply();

    const headers = { connection: "close" };
    assert.partialDeepStrictEqual(await send("http://web.test", { agent }), { body: "web-2", headers });
    assert.partialDeepStrictEqual(await send("http://blog.test", { agent: blogAgent }), { body: "news", headers });
    assert.deepEqual(await scene.proxy.usesOf("shop", scene.web.address), { isMember: false, inProgress: 1 });
    scene.web.finish();
    assert.equal(await slow, "web");
    await waitFor("the end of the old process", () => !isAlive(old.identity));
  });

  test("closes a port, opens it again, and ends the proxy after its last request", async () => {
    await using scene = await startSites();
    const slow = get("http://web.test/hold");
    await waitFor("the slow request", () => scene.web.held.length === 1);
    await addPort(scene, 9100);
    for (const [values, expected] of [
      [{}, "ECONNREFUSED"],
      [{ hostPort: 9000 }, "web"],
      [{ hostPort: 9000, hostAddress: "0.0.0.0" }, "web"],
    ] as const) {
      scene.setService("web", values);
      await scene.apply();
      assert.equal(await get("http://any:9000"), expected);
    }
    for (const table of [scene.services, scene.routes]) table.clear();
    await scene.apply();
    assert.equal(await get("http://web.test"), "ECONNREFUSED");
    scene.web.finish();
    assert.equal(await slow, "web");
    await waitFor("its end", () => scene.proxy.processes().length === 0);
    assert.equal(existsSync(join(scene.runDir, "proxy", "keys")), false);
  });

  test("is not forgotten when the proxy dies, even by a daemon without its cluster", async () => {
    await using scene = await startSites();
    using socket = await openWebSocket("web.test");
    await addPort(scene, 9100);
    await scene.addVm("web-2", "web");
    scene.members.delete("web");
    await scene.apply();
    const kill = () => endProcess(scene.newest().identity, { graceMs: 0 });
    const killUnseen = () => scene.restart(() => kill().then(async () => assert.equal(await statusOf(scene), "dead")));
    for (const crash of [kill, killUnseen]) {
      await crash();
      await waitFor("a new process", async () => (await statusOf(scene)) === "serving");
      for (let round = 0; round < 10; round++) assert.equal(await get("https://secure.test"), "web-2");
    }
    assert.equal(await socket.ask(), "web");
  });

  test("waits if its project has used up its old processes, and ends only that project's connections", async () => {
    await using scene = await startSites({}, { replacedLimits: { perProject: 2, total: 8 } });
    using first = await openWebSocket("blog.test");
    await addPort(scene, 9101);
    using own = await openWebSocket("web.test");
    await addPort(scene, 9102);
    using second = await openWebSocket("blog.test");
    await addPort(scene, 9103);
    assert.deepEqual([await own.ask(), await scene.problems()], ["closed", ""]);
    await addPort(scene, 9104);
    assert.match(await scene.problems(), /waits for the proxy/);
    assert.deepEqual([scene.proxy.processes().length, await scene.problems("blog")], [3, ""]);
    await addPort(scene, 9105, "blog");
    assert.equal(scene.proxy.listenerState({ hostAddress: "127.0.0.1", hostPort: 9105 }), "open");
    assert.deepEqual([await first.ask(), await second.ask()], ["blog", "blog"]);
  });
});

describe("bad input for the proxy", { skip: skipWithoutRoot() }, () => {
  test("such as a taken port or a refused certificate is a problem of its network, and holds up nothing", async () => {
    await using scene = await startSites();
    // Another HAProxy would share its port.
    const other = createServer().listen({ host: "0.0.0.0", port: 9200, reusePort: true }).unref();
    await once(other, "listening");
    scene.setService("web", { hostPort: 9200 });
    scene.setService("floating", { port: 9200, floatingAddress: "192.0.2.50" });
    scene.setService("rival", { hostPort: HTTP_PORT, hostAddress: "0.0.0.0" });
    scene.setService("store", { hostPort: 7002 });
    scene.setRoute("odd", "web", { path: "/a b" });
    const [good, renewed] = [
      await scene.setCertificate("spare"),
      await scene.setCertificate("shop", { subject: "new" }),
    ];
    scene.certificates.set("shop", { ...renewed, issued: { ...renewed.issued, keyPem: good.issued.keyPem } });
    scene.setService("blog", { networkId: "blog", hostPort: 9201 });
    await scene.apply();

    const problems = await scene.problems();
    assert.match(problems, /cannot listen on 127.0.0.1:9200\/tcp for service web: another program/);
    assert.equal(scene.telemetry.logs.filter(({ message }) => message.includes("127.0.0.1:9200/tcp")).length, 1);
    assert.match(problems, /service floating: another program/);
    assert.match(problems, /service rival: the port is used for routes/);
    assert.match(problems, /service store: port 7002\/tcp is reserved/);
    assert.match(problems, /ignores route odd, because it cannot use its path/);
    assert.match(problems, /refuses certificate shop: .*private key.*The one before it stays in use/);
    assert.ok(!JSON.stringify([problems, scene.telemetry.logs]).includes(good.issued.keyPem.split("\n")[2] ?? ""));
    assert.partialDeepStrictEqual(await send("https://secure.test"), { subject: "shop", body: "web" });
    assert.deepEqual([await get("http://any:9201"), await scene.problems("blog")], ["blog", ""]);
    await scene.telemetry.collect();
    const up = scene.telemetry
      .series(networkProgramUp)
      .map(({ attributes, value }) => [attributes["blixard.network.name"], value]);
    assert.deepEqual(Object.fromEntries(up), { shop: 0, blog: 1 });
    await other[Symbol.asyncDispose]();
    await waitFor("the port", async () => (await get("http://any:9200")) === "web");
  });

  test("such as an HAProxy that cannot start leaves the old process serving, with all changes that it can follow", async () => {
    await using scene = await startSites();
    const folder = await createTestFolder("blixard-haproxy-");
    cpSync(findTool("false", labTools), join(folder, "haproxy"));
    const { logger, logs } = createMemoryTelemetry();
    await scene.restart(undefined, { logger, tools: { ...labTools, path: `${folder}:${labTools.path}` } });
    await Promise.all([scene.addVm("web-2", "web"), scene.setCertificate("shop", { subject: "new" })]);
    scene.members.delete("web");
    await scene.apply();
    assert.partialDeepStrictEqual(await send("https://secure.test"), { subject: "shop", body: "web-2" });
    assert.match(await scene.problems(), /cannot test certificates[^]*the proxy runs without its latest change/);
    assert.equal(logs[0]?.message, "the proxy cannot start");
  });

  test("such as a chain that is too long for a command gets a new process", async () => {
    await using scene = await startSites();
    const { issued, ...rest } = await scene.setCertificate("shop", { subject: "long" });
    scene.certificates.set("shop", { ...rest, issued: { ...issued, chainPem: `${issued.chainPem}\n`.repeat(40) } });
    await scene.apply();
    assert.deepEqual([(await send("https://secure.test")).subject, await scene.problems()], ["long", ""]);
  });

  test("such as a flood of slow requests or idle connections is a counted refusal", async () => {
    await using scene = await startSites({ maxConnections: 128, threadCount: 1 });
    using flooder = openHttp2("http://web.test");
    const answers: string[] = [];
    const slow = Array.from({ length: 200 }, async (_, index) => {
      answers.push(
        await (index < 50 ? flooder.get("/hold") : get("http://web.test/hold", { localAddress: `127.0.2.${index}` })),
      );
    });
    await waitFor("all of them", () => answers.length + scene.web.held.length === 200);
    assert.deepEqual([scene.web.held.length, new Set(answers)], [33, new Set(["429"])]);
    assert.equal(await scene.count("http1:web:3001", "dreq"), 167);
    assert.deepEqual(
      [await get("http://any:9000"), await scene.count("tcp:127.0.0.1:9000", "dreq")],
      ["ECONNRESET", 1],
    );

    const from = { host: "127.0.0.1", port: HTTP_PORT, localAddress: "127.0.0.66" };
    const idle = Array.from({ length: 120 }, () => connect(from).on("error", () => {}));
    await waitFor("the refusals", async () => (await scene.count(`http:127.0.0.1:${HTTP_PORT}`, "dcon")) >= 120 - 48);
    assert.equal(await get("http://blog.test"), "blog");
    for (const socket of idle) socket.destroy();
    scene.web.finish();
    await Promise.all(slow);
    assert.equal(await get("http://web.test"), "web");
  });

  test("such as a flood of fast requests is a counted refusal", async () => {
    await using scene = await startSites({ maxRequestRate: 20 });
    using flooder = openHttp2("http://web.test");
    const answers = await Promise.all(Array.from({ length: 90 }, () => flooder.get()));
    assert.equal(await get("http://blog.test"), "blog");
    assert.deepEqual(new Set(answers), new Set(["web", "429"]));
    assert.equal(await scene.count("http1:web:3001", "dreq"), 90 - scene.web.requestCount);
  });
});
