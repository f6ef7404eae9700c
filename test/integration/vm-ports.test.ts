/** Who gets a published port, and what the nodes learn about it. `test/cluster/published-ports.test.ts` sends packets. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { memberKind, peerKind } from "#kinds/declared/network/network-members.ts";
import { publicationKind, serviceOfPublication } from "#kinds/declared/network/publication.ts";
import { pendingOf } from "#control/scheduler/placement-snapshot.ts";
import { whyNodeCannotJoin } from "#model/cluster/network-support.ts";
import { serves } from "#model/network/service-members.ts";
import { aTunnel, prepare, registerNode } from "#test/support/network-api.ts";

const WEB = { hostAddress: "127.0.0.1", hostPort: 8080, guestPort: 80, protocol: "tcp" } as const;

async function prepareNodes(context: TestContext) {
  const scene = await prepare(context);
  const view = () => scene.api.cache.snapshot();
  const wireGuard = { publicKey: `${"A".repeat(43)}=`, port: 7004 };
  for (const node of [
    { id: "encrypting", tunnel: { address: "192.0.2.3", port: 7003, wireGuard } },
    { id: "beside-node-1", tunnel: { address: "192.0.2.1", port: 7003, wireGuard }, addresses: ["192.0.2.1"] },
    { id: "loopback", tunnel: { address: "127.0.0.1", port: 7003, wireGuard } },
    { id: "without-root", tunnel: undefined },
  ])
    await registerNode(scene.api, node);
  await scene.succeed("network create shop");
  const publicationOf = (name: string) => publicationKind.derive?.(scene.vmOf(name), view());
  return {
    ...scene,
    publicationOf,
    memberOf: (name: string) => memberKind.derive?.(scene.vmOf(name), view())?.message ?? assert.fail(name),
    serviceAt(nodeId: string, name: string) {
      const self = peerKind.deriveFromNode?.(view().node(nodeId) ?? assert.fail(nodeId)) ?? assert.fail(nodeId);
      return serviceOfPublication(publicationOf(name)?.message ?? assert.fail(name), self);
    },
  };
}

test("a port belongs to one VM or service, from the request on", async (context) => {
  const { succeed, fail, run, vmOf } = await prepareNodes(context);
  const create = (name: string, port: string) => `vm create ${name} --image demo --publish ${port}`;
  await succeed(create("web", "8080:80 --network shop"));
  for (const port of ["8080:81", "0.0.0.0:8080:80", "127.0.0.2:8080:80"])
    assert.match(await fail(create("other", port)), /port 8080\/tcp is already used by VM web/);
  for (const [index, port] of ["8080:80/udp", "192.0.2.1:8080:80", "192.0.2.2:8080:80", "80", "80"].entries())
    await succeed(create(`fine-${index}`, port));
  assert.match(await fail("vm update fine-0 --publish 8080:80"), /already used by VM web/);
  await succeed("project create blog");
  await succeed("network create blog --project blog");
  await succeed("service create secret --project blog --network blog --select a=b --port 80 --publish 9000");
  assert.match(await fail(create("other", "9000:80")), /port 9000\/tcp is already used \(/);

  await run("web", "node-1");
  await succeed("vm update web --publish 8081:80");
  for (const port of ["8080:80", "8081:80"]) assert.match(await fail(create("other", port)), /used by VM web/);
  await succeed("vm restart web");
  await run("web", "node-1", { observedRestartGeneration: vmOf("web").intent.restartGeneration });
  assert.match(await fail(create("other", "8080:80")), /used by VM web/, "its earlier settings may return");
  await succeed("vm stop web");
  await succeed(create("other", "8080:80"));
});

test("a VM can replace all of its 64 ports at once", async (context) => {
  const { succeed } = await prepare(context);
  await succeed("vm create many --image demo --publish 8000-8063:8000-8063");
  await succeed("vm update many --publish 9000-9063:9000-9063");
  await succeed("vm create next --image demo --publish 8063:80");
});

test("other machines open only the ports that suit every node, and send clients only to that VM", async (context) => {
  const { succeed, run, serviceAt, memberOf, publicationOf } = await prepareNodes(context);
  await succeed("vm create web --image demo --network shop -p 8080:80 -p 22 -p 192.0.2.1:8443:443");
  await succeed("vm create db --image demo --network shop -p 5432");
  const publishedPorts = [WEB, { ...WEB, hostPort: 40_000, guestPort: 22 }];
  await run("web", "node-1", { state: "starting", publishedPorts });
  await run("db", "node-1");
  const portsAt = (nodeId: string) => serviceAt(nodeId, "web")?.ports.map(({ published }) => published?.hostPort);
  assert.deepEqual(["node-1", "encrypting", "beside-node-1"].map(portsAt), [[8080, 40_000, 8443], [8080], undefined]);
  assert.deepEqual([publicationOf("web")?.isEverywhere, publicationOf("db")?.isEverywhere], [true, false]);

  const isServing = (name: string) => serves(serviceAt("node-1", "web") ?? assert.fail(), memberOf(name));
  assert.deepEqual(["web", "db"].map(isServing), [true, false]);
  await succeed("vm stop web");
  assert.equal(isServing("web"), false);
  await run("web", "node-1", { state: "stopped" });
  assert.deepEqual([portsAt("node-1"), publicationOf("web")?.isEverywhere], [undefined, false]);
  await run("db", "node-1", { state: "stopped" });
  assert.equal(serviceAt("node-1", "db"), undefined, "its guest has ended by itself");
});

test("a VM with the user network gets a network of its own where other machines can use it", async (context) => {
  const { succeed, run, publicationOf, memberOf } = await prepareNodes(context);
  await succeed("vm create web --image demo --publish 8080:80 --egress-range 10.1.0.0/16 --label team=secret");
  await succeed("vm create dns --image demo --publish 8080:53/udp");
  await succeed("vm create any --image demo --publish 80");
  async function networkOn(...place: Parameters<typeof run>) {
    await run(...place);
    return publicationOf(place[0])?.message.ownNetwork;
  }
  const [web, dns] = [await networkOn("web", "encrypting"), await networkOn("dns", "node-1")];
  assert.partialDeepStrictEqual(web, { isEncrypted: true, egress: true, egressRanges: ["10.1.0.0/16"] });
  assert.partialDeepStrictEqual(dns, { isEncrypted: true, egress: false });
  assert.notEqual(web?.tunnelId, dns?.tunnelId);
  assert.equal(memberOf("web").labels["team"], undefined);
  assert.doesNotMatch(await succeed("network list"), /web/);

  await succeed("vm stop dns");
  assert.deepEqual(await networkOn("dns", "node-1", { state: "stopped" }), dns);
  assert.equal(await networkOn("any", "node-1"), undefined);
  for (const nodeId of ["loopback", "without-root"]) assert.equal(await networkOn("web", nodeId), undefined);
  assert.equal(await networkOn("web", "node-1", { publishedPorts: [WEB] }), undefined, "QEMU has the port already");
});

test("published ports are encrypted between nodes, whatever the node of their VM has registered", async (context) => {
  const { api, succeed, run, publicationOf, vmOf } = await prepareNodes(context);
  await registerNode(api, { id: "sparse", tunnel: aTunnel({ wireGuard: undefined, mtuBytes: undefined }) });
  await registerNode(api, { id: "unable", tunnel: aTunnel({ wireGuard: undefined }) });
  await succeed("vm create web --image demo --publish 8080:80");
  const view = api.cache.snapshot();
  const needs = pendingOf(view, vmOf("web").intent).network ?? assert.fail();
  const refusing = view.nodes().filter((node) => whyNodeCannotJoin(node, needs)?.includes("install wireguard-go"));
  assert.deepEqual(refusing.map(({ id }) => id).toSorted(), ["sparse", "unable"]);
  for (const nodeId of ["sparse", "unable", "node-1"]) {
    await run("web", nodeId);
    assert.equal(publicationOf("web")?.message.ownNetwork?.isEncrypted, true, nodeId);
  }
});

test("explain connection names the rule that keeps clients from a published port", async (context) => {
  const { succeed, fail, run } = await prepare(context);
  await succeed("network create shop");
  await succeed("vm create web --image demo --network shop --publish 8080:80 --label app=web");
  await run("web", "node-1");
  assert.match(await succeed("explain connection outside web:8080"), /VM web publishes its port 80 at port 8080/);
  await succeed("rule create only-db --network shop --from app=db --to app=web");
  assert.match(await fail("explain connection outside web:8080"), /only-db/);
});
