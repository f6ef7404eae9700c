/** Clients outside reach services of a private network, with real programs. Namespaces stand in for machines and guests. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { readStatistics } from "#network/haproxy/runtime-socket.ts";
import { proxyStatusDirOf, STATUS_SOCKET_NAME } from "#network/proxy/proxy-status.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene, type EdgeScene } from "#test/support/edge-scene.ts";
import { ipIn, type LabNamespace, runIn } from "#test/support/network-lab.ts";
import { aNetwork, aService, type SceneNode } from "#test/support/network-scene.ts";

const published = { hostAddress: "0.0.0.0", hostPort: 8080 };
const web = aService("web", { address: "10.9.255.1", published });
const echo = aService("echo", { address: "10.9.255.2", published, protocol: "udp" });

describe("a published service", { skip: skipWithoutRoot() }, () => {
  let scene: EdgeScene;
  let client: LabNamespace;
  /** The name of the VM that answers, or what went wrong. */
  const ask = async (
    address: string,
    { protocol = "tcp" as "tcp" | "udp", from = client, port = 8080, timeoutMs = 10_000 } = {},
  ) => (await from.call(protocol, { address, port, timeoutMs })).replace(/ sees .*/, "");
  const answers = (address: string, options: Parameters<typeof ask>[1] = {}) =>
    scene.waitFor(`an answer at ${address}`, async () =>
      (await ask(address, { ...options, timeoutMs: 1_000 })).startsWith("web-"),
    );
  const setLink = (node: SceneNode, state: string) =>
    ipIn(scene.lab.switchPath, `link set machine${node.id.at(-1)} ${state}`);

  before(async () => {
    scene = await createEdgeScene(2);
    client = await scene.lab.addMachine(100);
    await scene.change({ networks: { shop: aNetwork() }, services: { web, echo } });
    for (const number of [1, 2]) {
      await scene.addGuest(`web-${number}`, scene.node(number), {
        address: `10.9.0.1${number}`,
        serviceIds: ["web", "echo"],
      });
    }
    for (const { machine } of scene.nodes) await answers(machine.address);
  });
  after(() => scene[Symbol.asyncDispose]());

  test("answers on every node, also to the host itself, with all its VMs, over TCP and UDP", async () => {
    for (const { machine } of scene.nodes) {
      for (const protocol of ["tcp", "udp"] as const) {
        const seen = new Set<string>();
        await scene.waitFor("both VMs", async () =>
          seen
            .add(await ask(machine.address, { protocol, timeoutMs: 1_000 }))
            .isSupersetOf(new Set(["web-1", "web-2"])),
        );
        await answers("127.0.0.1", { protocol, from: machine });
      }
    }
  });

  test("keeps its connections through a restart, an upgrade and a reload of the host's firewall", async () => {
    const node = scene.node(1);
    const { address, path } = node.machine;
    await client.call("tcp", { address, port: 8080, name: "kept" });
    await node.restart(async () => assert.match(await ask(address), /^web-/));
    scene.codeVersion = "2";
    await node.restart();
    await runIn(path, [
      "nft",
      "flush ruleset; table ip docker { chain forward { type filter hook forward priority 0; policy drop; }; }",
    ]);
    await answers(address);
    assert.equal(await client.call("ping", { name: "kept" }), "pong");
  });

  test("lets clients reach a protected VM only if a rule allows the outside", async () => {
    const rule = { id: "in", networkId: "shop", name: "in", to: [], ports: [] };
    await scene.change({ rules: { in: { ...rule, from: [{ key: "app", value: "db", negated: true }] } } });
    for (const { machine } of scene.nodes)
      assert.doesNotMatch(await ask(machine.address, { timeoutMs: 1_500 }), /^web-/);
    await scene.change({ rules: { in: { ...rule, from: "outside" } } });
    for (const { machine } of scene.nodes) assert.match(await ask(machine.address), /^web-/);
    await scene.change({ rules: { in: undefined } });
  });

  test("loses no new connection when the node of one of its VMs is silent, and leaves that VM out", async () => {
    await setLink(scene.node(2), "nomaster");
    for (let round = 0; round < 10; round++) assert.equal(await ask(scene.node(1).machine.address), "web-1");
    const socketPath = join(proxyStatusDirOf(scene.node(1).runDir), STATUS_SOCKET_NAME);
    const becomes = (wanted: string) =>
      scene.waitFor(`the proxy to call web-2 ${wanted}`, async () =>
        (await readStatistics(socketPath)).some(({ svname, status }) => svname === "web-2" && status === wanted),
      );
    await becomes("MAINT");
    await setLink(scene.node(2), "master lan");
    await becomes("UP");
  });

  test("reports a port that is taken, and gets it when it is free", async () => {
    const node = scene.node(1);
    const at = (id: string, address: string) =>
      aService(id, { address, published: { hostAddress: "127.0.0.1", hostPort: 90 } });
    const problems = async (): Promise<string> => (await node.plane.inspect("shop"))?.problems.join() ?? "";
    await scene.change({ services: { first: at("first", "10.9.255.3") } });
    await scene.waitFor(
      "the first service",
      async () => (await ask("127.0.0.1", { from: node.machine, port: 90, timeoutMs: 500 })) !== "ECONNREFUSED",
    );
    await scene.changeMember("web-1", { serviceIds: ["web", "echo", "second"] });
    await scene.change({ services: { second: at("second", "10.9.255.4") } });
    await scene.waitFor("the problem", async () =>
      /cannot listen on 127.0.0.1:90\/tcp for service second/.test(await problems()),
    );
    await scene.change({ services: { first: undefined } });
    await answers("127.0.0.1", { from: node.machine, port: 90 });
    await scene.waitFor("no problem", async () => (await problems()) === "");
    await scene.change({ services: { second: undefined } });
  });
});
