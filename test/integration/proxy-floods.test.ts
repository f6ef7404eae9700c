/** Many addresses open more connections than the proxy can have, and another project is still served. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent } from "node:http";
import { Agent as TlsAgent } from "node:https";
import { connect } from "node:net";
import { describe, test } from "node:test";
import { edgeUnroutedRequests } from "#gen/telemetry/metrics.ts";
import { succeeds } from "#base/waiting.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createProxyScene, type ProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, openWebSocket } from "#test/support/proxy-traffic.ts";
import { waitFor } from "#test/support/wait-for.ts";

const CAPACITY = 128;
const addresses = Array.from({ length: CAPACITY + 10 }, (_, index) => `127.0.2.${index + 1}`);

async function startProjects(): Promise<ProxyScene> {
  const scene = await createProxyScene({ maxConnections: CAPACITY, threadCount: 1 });
  for (const project of ["shop", "blog"]) {
    scene.setService(project, { networkId: project });
    scene.setRoute(project, project);
    scene.setRoute(`secure-${project}`, project, { certificateId: project });
    await Promise.all([scene.addVm(project, project), scene.setCertificate(project, { project })]);
  }
  await scene.apply();
  return scene;
}

/** A client that has to wait gets in when others time out, so its success alone proves nothing. */
async function assertRoom(scene: ProxyScene): Promise<void> {
  assert.ok((await scene.count(`http:127.0.0.1:${HTTP_PORT}`, "smax")) < CAPACITY);
  assert.deepEqual([await get("http://blog.test"), await get("https://secure-blog.test")], ["blog", "blog"]);
  using socket = await openWebSocket("blog.test");
  assert.equal(await socket.ask(), "blog");
}

function countUnrouted({ telemetry }: ProxyScene): Record<string, number> {
  const series = telemetry.series(edgeUnroutedRequests);
  return Object.fromEntries(
    series.map(({ attributes, value }) => [String(attributes["blixard.edge.unrouted.reason"]), value]),
  );
}

describe("a flood from many addresses leaves room for other projects", { skip: skipWithoutRoot() }, () => {
  test("if it holds requests at many services", async () => {
    await using scene = await startProjects();
    const names = Array.from({ length: CAPACITY + 10 }, (_, index) => `many-${index}`);
    for (const name of names) {
      scene.setService(name);
      scene.setRoute(name, name);
    }
    const vm = await scene.addVm("many", "shop", ...names);
    await scene.apply();
    const answers: string[] = [];
    const requests = names.map(async (name, index) =>
      answers.push(await get(`http://${name}.test/hold`, { localAddress: addresses[index] })),
    );
    await waitFor("all of them", () => answers.length + vm.held.length === names.length);
    assert.deepEqual([vm.held.length, new Set(answers)], [CAPACITY / 4, new Set(["429"])]);
    assert.equal(await get("http://blog.test"), "blog");
    vm.finish();
    await Promise.all(requests);
  });

  test("if it keeps its connections with TLS", async (context) => {
    await using scene = await startProjects();
    const agent = new TlsAgent({ keepAlive: true });
    context.after(() => agent.destroy());
    const answers = await Array.fromAsync(addresses, (localAddress) =>
      get("https://secure-shop.test", { agent, localAddress }),
    );
    const refused = answers.filter((answer) => answer !== "shop").length;
    assert.ok(refused > 0);
    await assertRoom(scene);
    await waitFor("the refusals", () => countUnrouted(scene)["crowded"] === refused);
    assert.deepEqual(countUnrouted(scene), { crowded: refused });
  });

  test("if it keeps its connections without TLS", async (context) => {
    await using scene = await startProjects();
    const agent = new Agent({ keepAlive: true });
    context.after(() => agent.destroy());
    for (const localAddress of addresses) {
      assert.equal(await get("http://shop.test", { agent, localAddress }), "shop");
      assert.equal(await get("http://secure-shop.test", { agent, localAddress }), "308");
    }
    await assertRoom(scene);
  });

  test("if it sends no request", async (context) => {
    await using scene = await startProjects();
    for (const localAddress of addresses.slice(0, 6).flatMap((address) => Array<string>(CAPACITY / 4).fill(address))) {
      const socket = connect({ host: "127.0.0.1", port: HTTP_PORT, localAddress }).on("error", () => {});
      context.after(() => socket.destroy());
      await succeeds(once(socket, "connect"));
    }
    await waitFor("the refusals", () => (countUnrouted(scene)["crowded"] ?? 0) > 0);
    await assertRoom(scene);
  });
});
