/** What clients see when a machine falls silent, with real programs. Namespaces stand in for machines and guests. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createEdgeScene, type EdgeScene } from "#test/support/edge-scene.ts";
import { ipIn, type LabNamespace, runIn } from "#test/support/network-lab.ts";
import { aNetwork, aService, type SceneGuest, type SceneNode } from "#test/support/network-scene.ts";

const FLOATING = "192.0.2.50";
const DB = "10.9.0.12";
const published = { hostAddress: "0.0.0.0", hostPort: 8080 };
const service = aService("db", { address: "10.9.255.1", published });

describe("connections", { skip: skipWithoutRoot() }, () => {
  let scene: EdgeScene;
  let outside: LabNamespace;
  let app: SceneGuest;
  let db: SceneGuest;
  const setLink = (node: SceneNode, state: "nomaster" | "master lan") =>
    ipIn(scene.lab.switchPath, `link set machine${node.id.at(-1)} ${state}`);
  const open = (from: LabNamespace, name: string, address: string, port = 8080) =>
    scene.waitFor(`an answer for ${name}`, async () =>
      (await from.call("tcp", { name, address, port, timeoutMs: 1_000 })).includes(" sees "),
    );
  const becomes = (state: string) =>
    scene.waitFor(`a path that is ${state}`, async () =>
      (await scene.node(1).plane.inspect("shop"))?.paths.some((path) => path.state === state),
    );

  const holds = async ({ machine }: SceneNode) => (await ipIn(machine.path, "address show")).includes(`${FLOATING}/`);

  /** Nobody sends anything over them afterwards. */
  async function openAll(): Promise<void> {
    await open(app, "direct", DB, 80);
    await open(app, "by service", service.address ?? "");
    await open(outside, "by port", scene.node(1).machine.address);
    await open(db, "incoming", app.address, 80);
  }

  async function assertAllEnd(): Promise<void> {
    for (const name of ["direct", "by service", "accepted 80"])
      assert.equal(await app.call("failure", { name }), "ECONNRESET", name);
    // The proxy's own keep-alive packets would end it after 30 s.
    assert.notEqual(await outside.call("failure", { name: "by port", timeoutMs: 25_000 }), "silent");
  }

  before(async () => {
    scene = await createEdgeScene(2);
    outside = await scene.lab.addMachine(100);
    await scene.change({ networks: { shop: aNetwork() }, services: { db: service } });
    app = await scene.addGuest("app", scene.node(1), { address: "10.9.0.11" });
    db = await scene.addGuest("db-1", scene.node(2), { address: DB, serviceIds: ["db"] });
  });
  after(() => scene[Symbol.asyncDispose]());

  test("go on if a node is only lost, or only silent, and are reset if it is both", async () => {
    await openAll();
    await scene.setHealthy(db.node, "lost");
    assert.equal(await app.call("ping", { name: "direct" }), "pong");
    await scene.setHealthy(db.node, true);
    await setLink(db.node, "nomaster");
    await becomes("blocked");
    await setLink(db.node, "master lan");
    await becomes("good");
    assert.equal(await app.call("ping", { name: "by service" }), "pong");

    await setLink(db.node, "nomaster");
    await scene.setHealthy(db.node, "lost");
    await assertAllEnd();
    await setLink(db.node, "master lan");
    await scene.setHealthy(db.node, true);
  });

  test("are reset when their guest has crashed", async () => {
    await openAll();
    await scene.changeMember(db.id, { hasEnded: true });
    await assertAllEnd();
    await scene.changeMember(db.id, { hasEnded: false });
  });

  test("that a guest opens to a service reach another VM if theirs is dead, also after a restart without the cluster", async () => {
    await scene.changeMember(app.id, { serviceIds: ["db"] });
    app.node.isCutOff = true;
    await app.node.restart();
    await setLink(db.node, "nomaster");
    const ask = () => app.call("tcp", { address: service.address ?? "", port: 8080, timeoutMs: 60_000 });
    for (const answer of await Promise.all([ask(), ask()])) assert.match(answer, /^app sees/);
    await setLink(db.node, "master lan");
    await app.node.reconnect();
    await scene.changeMember(app.id, { serviceIds: [] });
    await becomes("good");
  });

  test("are reset when their VM fails over, and those that wait for its boot when it is ready", async () => {
    await openAll();
    await scene.changeMember(db.id, { nodeId: "node-1", epoch: 2, hasFailedOver: true, isReady: false });
    await assertAllEnd();

    // A guest that boots has an interface, but does not answer yet.
    const booting = { ...db, ...(await scene.lab.addNamespace()), node: scene.node(1) };
    await scene.plug(booting);
    await ipIn(booting.path, "address flush dev eth0");
    const waiting = app.call("tcp", { address: DB, port: 80, timeoutMs: 60_000 });
    await scene.waitFor("its SYN", async () =>
      (await runIn(booting.routerPath, ["conntrack", "-L", "-p", "tcp", "-d", DB])).includes("SYN_SENT"),
    );
    await scene.changeMember(db.id, { isReady: true });
    assert.match(await waiting, /^ECONN/);
  });

  test("to a floating address are reset by the node that takes it over", async () => {
    await scene.addGuest("db-2", scene.node(2), { address: "10.9.0.13", serviceIds: ["db"] });
    await scene.changeMember(app.id, { serviceIds: ["db"] });
    await scene.change({
      members: { [db.id]: undefined },
      services: { db: { ...service, floatingAddress: FLOATING } },
    });
    await open(outside, "first", FLOATING);
    const holder = await scene.waitFor("one holder", async () => {
      const [first, second] = await Promise.all(scene.nodes.map(holds));
      return first !== second && scene.node(first === true ? 1 : 2);
    });
    await open(outside, "floating", FLOATING);
    await setLink(holder, "nomaster");
    assert.equal(await outside.call("failure", { name: "floating" }), "ECONNRESET");
    await open(outside, "again", FLOATING);
  });

  test("to a floating address leave a node that only its clients still reach", async () => {
    const [healthy, cutOff] = [scene.node(1), scene.node(2)];
    for (const node of scene.nodes) await setLink(node, "master lan");
    const isolation = scene.nodes.map(({ id }) => `link set dev machine${id.at(-1)} type bridge_slave isolated on`);
    await ipIn(scene.lab.switchPath, ...isolation);
    await scene.waitFor("both nodes to claim it", async () => (await holds(healthy)) && holds(cutOff));
    cutOff.isCutOff = true;
    await scene.setHealthy(cutOff, "lost");

    const macOf = async ({ machine }: SceneNode) => /ether (\S+)/.exec(await ipIn(machine.path, "link show lan"))?.[1];
    const [wanted = "", wrong] = [await macOf(healthy), await macOf(cutOff)];
    // Its first three announcements are only those of a new holder.
    for (let round = 0; round < 4; round++) {
      await ipIn(outside.path, `neighbor replace ${FLOATING} lladdr ${wrong} dev lan nud stale`);
      await scene.waitFor("the client's return", async () =>
        (await ipIn(outside.path, `neighbor show ${FLOATING}`)).includes(wanted),
      );
    }
  });
});
