/** What a declaration can ask for. test/integration/kinds-contract.test.ts has the promises that every kind keeps. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { type Project, ProjectSpecSchema } from "#gen/api/blixard/v1/project_pb.ts";
import type { Kind } from "#kinds/kind.ts";
import { noLinks, useOfProject } from "#kinds/links.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { restoreSnapshot, writeSnapshot } from "#store/snapshot-file.ts";
import { planLinks } from "#store/writes/link-writes.ts";
import { createObjectScene } from "#test/support/object-scene.ts";
import { createUnreliableStore } from "#test/support/unreliable-store.ts";

const specOf = (values: { maxVms?: number; maxVcpus?: number }) => create(ProjectSpecSchema, values);
const web = { kind: "vm", project: "shop", name: "web", id: "vm-1" };
const inShop = { uses: [useOfProject("shop")], claims: [] };

/** No two have the same `maxVms`. */
const claiming: Kind<Project> = {
  ...projectKind,
  claims: ({ spec }) => [{ scope: "a number", value: String(spec.maxVms), description: `number ${spec.maxVms}` }],
};

function withField(changes: { isSecret?: boolean; isChangeable?: boolean }): Kind<Project> {
  const fields = projectKind.fields.map((field) => (field.name === "maxVms" ? { ...field, ...changes } : field));
  return { ...projectKind, fields };
}

describe("projects", () => {
  test("the default project always exists, and can get quotas", async (context) => {
    const { objects, cache } = await createObjectScene(context).startServer();
    await assert.rejects(objects.create(projectKind, { name: "default" }), { code: "OBJECT_NAME_TAKEN" });
    await objects.update(projectKind, { name: "default", spec: specOf({ maxVms: 3 }) });
    await assert.rejects(objects.delete(projectKind, { name: "default" }), /always exists/);
    assert.equal(cache.snapshot().object(projectKind, "default", "default")?.spec.maxVms, 3);
  });

  test("a quota of 0 is a limit, and only a reset removes it", async (context) => {
    const { objects } = await createObjectScene(context).startServer();
    await objects.create(projectKind, { name: "shop", spec: specOf({ maxVms: 5, maxVcpus: 8 }) });
    const changed = await objects.update(projectKind, { name: "shop", spec: specOf({ maxVms: 0 }), operationId: "a" });
    assert.deepEqual(changed.spec, specOf({ maxVms: 0, maxVcpus: 8 }));
    await assert.rejects(objects.update(projectKind, { name: "shop", operationId: "a" }), {
      code: "OPERATION_ID_REUSED",
    });
    const reset = await objects.update(projectKind, { name: "shop", resetFields: ["maxVms"] });
    assert.deepEqual(reset.spec, specOf({ maxVcpus: 8 }));
    assert.deepEqual((await objects.update(projectKind, { name: "shop", replace: true })).spec, specOf({}));
  });

  test("a project that gets an object during its deletion stays", async (context) => {
    const scene = createObjectScene(context);
    const race = createUnreliableStore(scene.store);
    const { objects, cache } = await scene.startServer(race);
    await objects.create(projectKind, { name: "shop" });
    const { compare, operations } = planLinks(cache.snapshot(), web, noLinks, inShop);
    race.interfere(() => scene.store.transact({ compare, success: operations }));
    await assert.rejects(objects.delete(projectKind, { name: "shop" }), {
      code: "OBJECT_IN_USE",
      message: "project shop still has VM web",
    });
  });

  test("an object does not get into a project that was deleted after the plan, even if it exists again", async (context) => {
    const scene = createObjectScene(context);
    const { objects, cache } = await scene.startServer();
    await objects.create(projectKind, { name: "shop" });
    const { compare, operations } = planLinks(cache.snapshot(), web, noLinks, inShop);
    await objects.delete(projectKind, { name: "shop" });
    assert.throws(() => planLinks(cache.snapshot(), web, noLinks, inShop), /there is no project shop/);
    await objects.create(projectKind, { name: "shop" });
    assert.equal((await scene.store.transact({ compare, success: operations })).succeeded, false);
  });
});

describe("objects of any kind", () => {
  test("only one of two racing objects gets a unique value, and the other project's name is not told", async (context) => {
    const scene = createObjectScene(context);
    const race = createUnreliableStore(scene.store);
    const [one, other] = [await scene.startServer(race), await scene.startServer()];
    const spec = specOf({ maxVms: 1 });
    race.interfere(() => other.objects.create(claiming, { name: "blog", spec }));
    await assert.rejects(one.objects.create(claiming, { name: "shop", spec }), {
      code: "VALUE_TAKEN",
      message: "number 1 is already used",
    });
    await other.objects.update(claiming, { name: "blog", spec: specOf({ maxVms: 2 }) });
    await one.objects.create(claiming, { name: "shop", spec });
    await one.objects.delete(claiming, { name: "blog" });
    assert.deepEqual([...one.cache.snapshot().claims("a number").keys()], ["1"]);
  });

  test("a server whose cache is behind does not refuse what another server has made possible", async (context) => {
    const scene = createObjectScene(context);
    const asked = Promise.withResolvers<void>();
    const behind: KeyValueStore = {
      ...scene.store,
      transact: (transaction) => scene.store.transact(transaction).finally(asked.resolve),
      async *watch(...parameters) {
        for await (const batch of scene.store.watch(...parameters)) yield await asked.promise.then(() => batch);
      },
    };
    const [slow, other] = [await scene.startServer(behind), await scene.startServer()];
    await other.objects.create(projectKind, { name: "shop" });
    assert.equal((await slow.objects.update(projectKind, { name: "shop", labels: { a: "" } })).metadata.generation, 2);
  });

  test("a write whose answer is lost happens once", async (context) => {
    const scene = createObjectScene(context);
    const store = createUnreliableStore(scene.store);
    const { objects } = await scene.startServer(store);
    store.doom("answer_lost");
    assert.equal((await objects.create(projectKind, { name: "shop" })).metadata.generation, 1);
  });

  test("secrets are stored, stay through updates, and are in no answer or error", async (context) => {
    const { objects, cache } = await createObjectScene(context).startServer();
    const kind = withField({ isSecret: true });
    const created = await objects.create(kind, { name: "shop", spec: specOf({ maxVms: 4242 }) });
    const updated = await objects.update(kind, { name: "shop", spec: specOf({ maxVcpus: 1 }) });
    assert.deepEqual([created.spec.maxVms, updated.spec.maxVms], [undefined, undefined]);
    assert.equal(cache.snapshot().object(kind, "shop", "shop")?.spec.maxVms, 4242);
    await assert.rejects(objects.update(kind, { name: "shop", spec: specOf({ maxVms: 424_242_424 }) }), {
      message: "spec.maxVms: this value cannot be used",
    });
  });

  test("a field that is decided at the creation cannot change", async (context) => {
    const { objects } = await createObjectScene(context).startServer();
    const kind = withField({ isChangeable: false });
    await objects.create(kind, { name: "shop", spec: specOf({ maxVms: 1 }) });
    await objects.update(kind, { name: "shop", spec: specOf({ maxVms: 1, maxVcpus: 2 }) });
    await assert.rejects(objects.update(kind, { name: "shop", spec: specOf({ maxVms: 2 }) }), { field: "spec.maxVms" });
  });

  test("a spec that needs a right is refused without it, but a change that adds no power is accepted", async (context) => {
    const { objects } = await createObjectScene(context).startServer();
    const kind: Kind<Project> = {
      ...projectKind,
      powers: ({ maxVms }) => [{ right: "host-ports", field: "spec", value: `${maxVms}` }],
    };
    const principal = { kind: "user", name: "ada", role: undefined } as const;
    await assert.rejects(objects.create(kind, { name: "shop", principal }), { code: "PERMISSION_DENIED" });
    await objects.create(kind, { name: "shop" });
    await objects.update(kind, { name: "shop", labels: { a: "" }, spec: specOf({ maxVcpus: 1 }), principal });
    const change = { name: "shop", spec: specOf({ maxVms: 1 }), principal };
    await assert.rejects(objects.update(kind, change), { code: "PERMISSION_DENIED" });
  });

  test("a snapshot of the store has objects, what they use and what they hold", async (context) => {
    const [scene, restored] = [createObjectScene(context), createObjectScene(context)];
    const { objects, cache } = await scene.startServer();
    await objects.create(claiming, { name: "shop", spec: specOf({ maxVms: 1 }) });
    await scene.store.transact({ compare: [], success: planLinks(cache.snapshot(), web, noLinks, inShop).operations });
    const file = writeSnapshot(
      scene.store,
      { id: "a", name: "b" },
      { version: "0.1.0", createTimeMs: 0 },
      context.signal,
    );
    await restoreSnapshot(restored.store, Readable.from(file));
    const contentOf = async (store: KeyValueStore) =>
      (await store.range(STORE_PREFIX)).entries.map(({ key, value }) => [key, Buffer.from(value).toString("hex")]);
    assert.deepEqual(await contentOf(restored.store), await contentOf(scene.store));
    await assert.rejects((await restored.startServer()).objects.delete(claiming, { name: "shop" }), /still has VM web/);
  });
});
