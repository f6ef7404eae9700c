/** How the real proxy treats connections: those to VMs that it uses again, and those of clients that it must refuse. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent } from "node:http";
import * as http2 from "node:http2";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { MAXIMUM_SINGLE_USES } from "#network/proxy/proxy-process.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, openHttp2, PORTS } from "#test/support/proxy-traffic.ts";
import { waitFor } from "#test/support/wait-for.ts";

describe("the proxy", { skip: skipWithoutRoot() }, () => {
  test("uses its connections to a VM again, also if the VM has joined a running process", async () => {
    await using scene = await createProxyScene();
    scene.setService("web");
    scene.setRoute("web", "web");
    await scene.apply();
    const { id } = scene.newest();
    await scene.addVm("web", "web");
    await scene.apply();
    assert.equal(scene.newest().id, id);

    const agent = new Agent({ keepAlive: true });
    for (let round = 0; round < 50; round++) assert.equal(await get("http://web.test", { agent }), "web");
    assert.notEqual(await scene.count("http1:web:3001", "reuse"), 0);
  });

  test("does so with HTTP/2 too, once that VM has had many requests", async () => {
    await using scene = await createProxyScene();
    scene.setService("web");
    scene.setRoute("web", "web", { protocol: "http2", targetPort: PORTS.http2 });
    await scene.apply();
    const { id } = scene.newest();
    await scene.addVm("web", "web");
    await scene.apply();
    assert.equal(scene.newest().id, id);

    using client = openHttp2("http://web.test");
    async function sendTen(): Promise<void> {
      assert.deepEqual(new Set(await Promise.all(Array.from({ length: 10 }, () => client.get()))), new Set(["web"]));
    }
    for (let sent = 0; sent < MAXIMUM_SINGLE_USES; sent += 10) await sendTen();
    // A new daemon looks at once. The old one would take up to 10 s.
    await scene.restart();
    await scene.apply();
    for (let round = 0; round < 10; round++) await sendTen();
    assert.ok((await scene.count("http2:web:3002", "reuse")) > 0);
    assert.equal(await scene.problems(), "");
  });

  test("ignores an offer to upgrade to HTTP/2, also where it passes the request on with HTTP/2", async () => {
    await using scene = await createProxyScene();
    const headers = { connection: "Upgrade, HTTP2-Settings", upgrade: "h2c", "http2-settings": "AAMAAABk" };
    const agent = new Agent({ keepAlive: true });
    // The second service needs a new process, to which the old one passes the request.
    for (const name of ["old", "new"]) {
      scene.setService(name);
      scene.setRoute("web", name, { protocol: "http2", targetPort: PORTS.http2 });
      await scene.addVm(name, name);
      await scene.apply();
      assert.equal(await get("http://web.test", { headers, agent }), name);
    }
  });

  test("keeps a stream and a WebSocket over HTTP/2 open through a new process and a new daemon", async (context) => {
    await using scene = await createProxyScene();
    scene.setService("web");
    scene.setRoute("web", "web");
    scene.setRoute("grpc", "web", { targetPort: 3004 });
    const { address } = await scene.addVm("web", "web");
    const echo = http2.createServer((request, response) => request.pipe(response)).listen(3004, address);
    await scene.apply();
    const session = http2.connect(`http://127.0.0.1:${HTTP_PORT}`);
    context.after(() => [session.destroy(), echo.close()]);
    await once(session, "remoteSettings");
    const stream = session.request({
      ":method": "POST",
      ":authority": "grpc.test",
      "content-type": "application/grpc",
    });
    const socket = session.request({
      ":method": "CONNECT",
      ":protocol": "websocket",
      ":authority": "web.test",
      "sec-websocket-version": "13",
    });
    stream.write("first");
    await Promise.all([once(stream, "response"), once(socket, "response")]);

    scene.setService("web", { hostPort: 9000 });
    await scene.apply();
    await scene.restart();
    await scene.apply();

    assert.equal(scene.proxy.processes().length, 2);
    assert.equal(await text(stream.end(" and last")), "first and last");
    const emptyMessage = Buffer.from([0x81, 0x80, 0, 0, 0, 0]);
    socket.write(emptyMessage);
    assert.match(String(await once(socket, "data")), /web$/);
    session.destroy();
  });

  test("gives one address a quarter of its connections, at all published ports together", async () => {
    await using scene = await createProxyScene({ maxConnections: 128, threadCount: 1 });
    for (const [id, hostPort] of Object.entries({ shop: 9000, blog: 9001 })) {
      scene.setService(id, { hostPort, networkId: id });
      await scene.addVm(id, id);
    }
    await scene.apply();
    const sum = async (column: string) =>
      (await scene.count("tcp:127.0.0.1:9000", column)) + (await scene.count("tcp:127.0.0.1:9001", column));
    const idle = Array.from({ length: 64 }, (_, index) =>
      connect({ host: "127.0.0.1", port: 9000 + (index % 2), localAddress: "127.0.0.66" }).on("error", () => {}),
    );
    await waitFor("all of them", async () => (await sum("conn_tot")) === idle.length);
    assert.equal(await sum("dcon"), 32);
    for (const socket of idle) socket.destroy();
  });

  test("closes a port that has gone to another project, even if that project must wait for a new process", async () => {
    await using scene = await createProxyScene({}, { replacedLimits: { perProject: 0, total: 0 } });
    scene.setService("web", { hostPort: 9000 });
    await scene.addVm("web", "web");
    await scene.apply();
    assert.equal(await get("http://any:9000"), "web");
    scene.setService("web", { hostPort: 9001 });
    scene.setService("blog", { hostPort: 9000, networkId: "blog" });
    await scene.addVm("blog", "blog");
    await scene.apply();
    assert.equal(await get("http://any:9000"), "ECONNREFUSED");
    await scene.restart(undefined, { replacedLimits: { perProject: 2, total: 8 } });
    await scene.apply();
    assert.deepEqual([await get("http://any:9000"), await get("http://any:9001")], ["blog", "web"]);
  });
});
