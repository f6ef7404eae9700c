/** Objects reach the nodes that need them: from the store, through the control plane's service, to a node's table. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import { createClient, createRouterTransport, type HandlerContext } from "@connectrpc/connect";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { type ObjectReference, ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import type { Project } from "#gen/api/blixard/v1/project_pb.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import { changesOf, followObjects } from "#agent/node/node-objects.ts";
import { type Call, callKey } from "#api/call/call.ts";
import { createControlPlaneHandler } from "#api/handlers/control-plane-handler.ts";
import { createObjectDelivery } from "#control/objects/object-delivery.ts";
import type { DerivedKind, Kind } from "#kinds/kind.ts";
import { noLinks, useOfProject } from "#kinds/links.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { planRecall } from "#model/vm/vm-assignments.ts";
import { createRemoteControlPlane } from "#peer/remote-control-plane.ts";
import { assignmentCodec, vmIntentCodec } from "#store/records/codecs.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { assignmentKey, vmKey } from "#store/kv/keys.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { planLinks } from "#store/writes/link-writes.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { intentOf } from "#test/support/cache-scene.ts";
import { createObjectScene } from "#test/support/object-scene.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";

// Projects stand in for networks here: VMs use them, and each is a group.
const group: Kind<Project> = {
  ...projectKind,
  delivery: {
    groups: ({ metadata }) => [{ kind: "project", name: metadata.name }],
    isEverywhere: ({ metadata }) => "published" in metadata.labels,
  },
};
const member: DerivedKind<ObjectReference> = {
  name: "member",
  schema: ObjectReferenceSchema,
  derive: ({ intent: { id, project } }) => ({
    group: useOfProject(project),
    message: create(ObjectReferenceSchema, { id }),
  }),
};
const peer: DerivedKind<ObjectReference> = {
  name: "peer",
  schema: ObjectReferenceSchema,
  deriveFromNode: ({ id }) => create(ObjectReferenceSchema, { id }),
};

async function startCluster(context: TestContext) {
  const scene = createObjectScene(context);
  const { store, clock, telemetry } = scene;
  const { cache, objects } = await scene.startServer();
  const delivery = createObjectDelivery({ store, cache, clock, kinds: { stored: [group], derived: [member, peer] } });
  void delivery.follow(context.signal);
  await objects.create(group, { name: "shop" });
  await objects.create(group, { name: "blog" });

  const controlPlaneFor = (nodeId: string) =>
    ({ watchObjects: (signal) => delivery.watch(nodeId, signal) }) satisfies Partial<ControlPlane> as ControlPlane;
  const handler = createControlPlaneHandler({ controlPlaneFor, cache, telemetry, clock });

  function startNode(nodeId: string) {
    const watchObjects: typeof handler.watchObjects = (request, call: HandlerContext) => {
      call.values.set(callKey, { caller: { principal: { kind: "node", nodeId } } } as Call);
      return handler.watchObjects(request, call);
    };
    const client = createClient(
      ControlPlaneService,
      createRouterTransport((router) => router.service(ControlPlaneService, { watchObjects })),
    );
    const remote = createRemoteControlPlane({
      client,
      instanceId: "a",
      clock: createSystemClock(),
      tracing: telemetry.tracing,
    });
    let connection = new AbortController();
    const controlPlane = {
      watchObjects: (signal: AbortSignal) => remote.watchObjects(AbortSignal.any([signal, connection.signal])),
    };
    const table = followObjects({
      controlPlane,
      clock,
      random: () => 0,
      tasks: telemetry.tasks,
      kinds: [group, member, peer],
    });
    table.start();
    context.after(() => table.stop());
    const names = () => [
      ...table
        .list(group)
        .values()
        .map(({ metadata }) => metadata.name),
      ...table.list(member).keys(),
      ...table.list(peer).keys(),
    ];
    return {
      table,
      disconnect: () => connection.abort(),
      reconnect: () => (connection = new AbortController()),
      has: (...wanted: readonly string[]) =>
        waitFor(`${nodeId} to have ${wanted.join()}`, () => names().toSorted().join() === wanted.toSorted().join()),
    };
  }

  async function addVm(id: string, project: string, nodeId: string): Promise<void> {
    const links = { uses: [useOfProject(project)], claims: [] };
    const { operations } = planLinks(cache.snapshot(), { kind: "vm", project, name: id, id }, noLinks, links);
    const intent = putRecord(vmKey(id), vmIntentCodec, { ...intentOf(id, 1), project });
    await store.transact({ compare: [], success: [intent, ...operations] });
    await assign(id, nodeId);
  }

  const assign = (vmId: string, nodeId: string) =>
    scene.put(assignmentKey(nodeId, vmId), assignmentCodec.encode(anAssignment({ vmId })));
  return { ...scene, objects, delivery, startNode, addVm, assign };
}

test("a node has the groups of its VMs, also while one moves, and loses them with the last VM", async (context) => {
  const cluster = await startCluster(context);
  const [first, second] = [cluster.startNode("node-1"), cluster.startNode("node-2")];
  await cluster.addVm("web", "shop", "node-1");
  await cluster.addVm("wiki", "blog", "node-2");
  await cluster.addVm("db", "shop", "node-3");
  await Promise.all([first.has("shop", "web", "db"), second.has("blog", "wiki")]);
  await cluster.assign("web", "node-2");
  await Promise.all([first.has("shop", "web", "db"), second.has("blog", "wiki", "shop", "web", "db")]);
  await cluster.remove(assignmentKey("node-1", "web"));
  await first.has();
});

test("a node that must only remove its orphan of a VM does not get the VM's groups", async (context) => {
  const cluster = await startCluster(context);
  const second = cluster.startNode("node-2");
  await cluster.addVm("web", "shop", "node-1");
  const removal = planRecall(intentOf("web", 1), aPlacement({ vmId: "web" }), "node-2");
  await cluster.put(assignmentKey("node-2", "web"), assignmentCodec.encode(removal));
  await cluster.addVm("wiki", "blog", "node-2");
  await second.has("blog", "wiki");
});

test("every node has a group that is needed everywhere, and then also the facts about nodes", async (context) => {
  const cluster = await startCluster(context);
  await createNodeRepository(cluster.store).register({
    registration: aRegistration({ id: "node-9" }),
    instanceId: "a",
    leaseTtlMs: 600_000,
  });
  await cluster.addVm("web", "shop", "node-9");
  const node = cluster.startNode("node-1");
  await cluster.objects.update(group, { name: "shop", labels: { published: "" } });
  await node.has("shop", "web", "node-9");
  await cluster.objects.update(group, { name: "shop", removedLabels: ["published"] });
  await node.has();
});

test("a node keeps its objects without a server, and afterwards learns only what has changed", async (context) => {
  const cluster = await startCluster(context);
  for (const id of ["web", "db"]) await cluster.addVm(id, "shop", "node-1");
  const node = cluster.startNode("node-1");
  const changes = node.table.subscribe(context.signal)[Symbol.asyncIterator]();
  await node.has("shop", "web", "db");
  assert.equal((await changes.next()).value.length, 3);
  node.disconnect();
  await cluster.remove(vmKey("db"));
  await cluster.objects.update(group, { name: "shop", labels: { a: "" } });
  await node.has("shop", "web", "db");
  node.reconnect();
  const { value } = await changes.next();
  assert.equal(value.length, 2);
  assert.deepEqual(
    changesOf(member, value).map(({ id, after }) => [id, after]),
    [["db", undefined]],
  );
  const [{ before, after } = {}] = changesOf(group, value);
  assert.deepEqual([before?.metadata.generation, after?.metadata.generation], [1, 2]);
});

test("a large group arrives as a whole, and one more VM costs each of 200 nodes one object", async (context) => {
  const cluster = await startCluster(context);
  for (let index = 0; index < 600; index++) await cluster.addVm(`vm-${index}`, "shop", "node-0");
  for (let index = 0; index < 200; index++) await cluster.addVm(`own-${index}`, "blog", `node-${index + 1}`);
  const streams = Array.from({ length: 200 }, (_, index) =>
    cluster.delivery.watch(`node-${index + 1}`, context.signal)[Symbol.asyncIterator](),
  );
  for (const stream of streams) {
    // The server may still be catching up with the last VMs.
    const known = new Set<string>();
    while (known.size < 201) for (const { id } of (await stream.next()).value.objects) known.add(id);
  }
  const changes = cluster.startNode("node-0").table.subscribe(context.signal)[Symbol.asyncIterator]();
  assert.equal((await changes.next()).value.length, 601);
  await cluster.addVm("one-more", "blog", "node-1");
  for (const stream of streams) assert.equal((await stream.next()).value.objects.length, 1);
});
