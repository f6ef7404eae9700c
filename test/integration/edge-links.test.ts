// What passes between the edge namespace and the networks, in the real kernel. Namespaces stand in for guests.

import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { type EdgeAccess, KeptLinks } from "#network/links/edge-links.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { ipIn, type LabNamespace, labTools, runIn } from "#test/support/network-lab.ts";
import {
  aNetwork,
  aRoute,
  aService,
  createNetworkScene,
  type NetworkScene,
  type SceneGuest,
  type SceneNode,
} from "#test/support/network-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const REFUSED = "ECONNREFUSED";

describe("the edge namespace", { skip: skipWithoutRoot(), timeout: 600_000 }, () => {
  let scene: NetworkScene;
  let one: SceneNode, two: SceneNode;
  /** `editor` has the address of `web`, in another network. `far` is on another node. */
  let web: SceneGuest, far: SceneGuest, editor: SceneGuest;
  let links: KeptLinks;
  let access: EdgeAccess;
  let edge: LabNamespace;

  async function startLinks(checkerUserId: number, checkIntervalMs = 600_000): Promise<void> {
    const host = { ...one.telemetry, runDir: one.runDir, tools: labTools, clock: createSystemClock() };
    links = new KeptLinks({ ...host, checkerUserId: () => checkerUserId, checkIntervalMs });
    links.attach("shop", web.routerPath);
    links.attach("blog", editor.routerPath);
    access = await links.hold("proxy", ["shop", "blog"]);
  }
  const sources = (networkId = "shop") => access.sources.get(networkId) ?? assert.fail();
  const ask = ({ address }: SceneGuest, from = sources().client, port = 80) =>
    edge.call("tcp", { address, port, from });
  const briefly = { port: 80, timeoutMs: 300 };

  before(async () => {
    scene = await createNetworkScene(2);
    [one, two] = scene.nodes as [SceneNode, SceneNode];
    const address = "10.9.255.1";
    const published = { hostAddress: "0.0.0.0", hostPort: 8080 };
    await scene.change({
      networks: { shop: aNetwork({ egress: true }), blog: aNetwork({ id: "blog", tunnelId: 2 }) },
      services: {
        web: aService("web", { address, protocol: "udp", published }),
        blog: aService("blog", { networkId: "blog", address, published }),
      },
      routes: { web: aRoute("web", { host: "shop.example", serviceId: "web" }) },
    });
    [web, far, editor] = await Promise.all([
      scene.addGuest("web", one, { address: "10.9.0.2" }),
      scene.addGuest("far", two, { address: "10.9.0.3" }),
      scene.addGuest("editor", one, { networkId: "blog", address: "10.9.0.2" }),
    ]);
    for (const guest of [web, far]) await guest.call("serve", { name: "secret", port: 81 });
    await startLinks(0);
    edge = await scene.lab.enter(access.namespacePath);
  });
  after(async () => {
    await links.release("proxy");
    await links.stop();
    await scene[Symbol.asyncDispose]();
  });

  it("reaches the open ports of networks with the same range, on every node, and no other ports", async () => {
    assert.match(await ask(editor, sources("blog").client), /^editor sees 169\.254\./);
    for (const guest of [web, far]) {
      const greeting = new RegExp(`^${guest.id} sees 169\\.254\\.`);
      assert.match(await ask(guest), greeting);
      assert.match(await edge.call("udp", { address: guest.address, port: 80, from: sources().client }), greeting);
      assert.equal(await ask(guest, sources().client, 81), REFUSED);
    }
  });

  it("counts as outside for rules, while checks reach every port of this node's VMs", async () => {
    const rule = { id: "rule", networkId: "shop", name: "rule", to: [], ports: [] };
    await scene.change({ rules: { rule: { ...rule, from: [{ key: "app", value: "db", negated: false }] } } });
    assert.deepEqual([await ask(web), await ask(far)], [REFUSED, REFUSED]);
    assert.equal(await ask(web, sources().check, 81), "secret sees 10.9.0.1");
    assert.equal(await ask(far, sources().check), REFUSED);
    await scene.change({ rules: { rule: { ...rule, from: "outside" } } });
    for (const guest of [web, far]) assert.match(await ask(guest), /sees/);
  });

  it("accepts nothing that a guest begins, and nothing for another link even from a router", async () => {
    await edge.call("serve", { name: "edge", port: 80 });
    const answers = [sources().client, sources().check, sources("blog").client].flatMap((address) => [
      web.call("tcp", { address, ...briefly }),
      web.call("udp", { address, ...briefly }),
    ]);
    for (const answer of await Promise.all(answers)) assert.doesNotMatch(answer, /sees/);

    // Answers might not find their way back, so this counts what arrives.
    const received = async () => Number(/^Udp: (\d+)/m.exec(await runIn(edge.path, ["cat", "/proc/net/snmp"]))?.[1]);
    const earlier = await received();
    await web.call("send", { address: sources().client, port: 80, hex: "00" });
    await using router = await scene.lab.enter(web.routerPath);
    await ipIn(router.path, `route add ${sources("blog").client} dev edge2`);
    for (const id of ["blog", "shop"]) await router.call("send", { address: sources(id).client, port: 80, hex: "00" });
    await ask(web);
    assert.equal((await received()) - earlier, 1);
  });

  it("keeps a connection while its VM moves away and back", async () => {
    await edge.call("tcp", { address: web.address, port: 80, from: sources().client, name: "kept" });
    for (const node of [two, one]) {
      await scene.move(web, node);
      assert.equal(await web.call("ping", { name: "accepted 80" }), "pong");
      assert.equal(await edge.call("ping", { name: "kept" }), "pong");
    }
  });

  it("stays the same for the next daemon, and lets only the checker's user check", async () => {
    const earlier = access;
    await links.stop();
    await startLinks(65_534, 200);
    assert.deepEqual([access.namespaceId, access.sources], [earlier.namespaceId, earlier.sources]);
    assert.equal(await edge.call("ping", { name: "kept" }), "pong");
    assert.equal(await edge.call("tcp", { address: web.address, from: sources().check, ...briefly }), "silent");
  });

  it("is repaired after damage", async () => {
    for (const [path, damage] of [
      [web.routerPath, "link delete edge2"],
      [web.routerPath, "link set edge2 down"],
      [edge.path, `rule delete from ${sources().client}`],
      [edge.path, "address flush dev edge2"],
    ] as const) {
      await ipIn(path, damage);
      await waitFor(`the repair of "${damage}"`, async () => (await ask(web)).includes("sees"));
    }
    await runIn(edge.path, ["nft", "flush", "ruleset"]);
    await waitFor("its rules", async () => (await runIn(edge.path, ["nft", "list", "ruleset"])).includes("skuid"));
  });

  it("never gives the source of an old network to a new one", async () => {
    await links.detach("blog");
    await links.hold("proxy", ["shop"]);
    const from = (await links.hold("proxy", ["shop", "news"])).sources.get("news")?.client;
    assert.equal(await ask(editor, from), "ENETUNREACH");
    links.attach("news", editor.routerPath);
    await waitFor("the new link", async () => (await ask(editor, from)).includes("editor"));
    assert.equal(await ask(editor, sources("blog").client), "ENETUNREACH");
  });

  it("lets a proxy finish after its route is gone, and ends with its last process", async () => {
    await scene.change({ routes: { web: undefined } });
    await links.release("proxy");
    for (const guest of [web, far]) assert.match(await ask(guest), /sees/);
    // This takes the place of half a minute.
    await runIn(web.routerPath, ["nft", "flush set ip blixard closing_ports"]);
    assert.equal(await ask(web), REFUSED);
    await edge[Symbol.asyncDispose]();
    await waitFor("the end of the link", async () => !(await ipIn(web.routerPath, "link show")).includes("edge"));
  });
});
