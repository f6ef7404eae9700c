/**
 * The promises that every kind keeps, through its commands and its service. The objects are those of the kinds' own
 * examples, so a kind's example may use the examples of the kinds before it.
 */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { describe, test, type TestContext } from "node:test";
import { fromJsonString, getOption } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { CallerRole, rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { GetVmResponseSchema, ListVmsResponseSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { isProjectKind, type Kind, nameOf, nounOf, pathOf } from "#kinds/kind.ts";
import { usesOf } from "#kinds/links.ts";
import { callsOf, type ObjectCalls } from "#kinds/object-calls.ts";
import { changedFields, parseSpec } from "#kinds/spec.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { runCli } from "#cli/run-cli.ts";
import { type ApiFixture, startApi } from "#test/support/api-server.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { anImage } from "#test/support/store-fixtures.ts";

const wordsOf = (kindName: string): readonly string[] => nounOf(kindName).split(" ");

async function run({ addresses }: ApiFixture, ...argv: readonly string[]) {
  const io = new FakeCliIo({ environment: { BLIXARD_ENDPOINT: `unix:${addresses.unix}` } });
  return { exitCode: await runCli(argv, io), output: io.output, errors: io.errors };
}

async function succeed(api: ApiFixture, ...argv: readonly string[]): Promise<string> {
  const { exitCode, output, errors } = await run(api, ...argv);
  assert.equal(exitCode, 0, errors);
  return output;
}

function callsAt(context: TestContext, { addresses }: ApiFixture, kind: Kind): ObjectCalls {
  const baseUrl = "http://localhost";
  const sessionManager = new Http2SessionManager(baseUrl, {}, { createConnection: () => connect(addresses.unix) });
  context.after(() => sessionManager.abort());
  return callsOf(kind, createClient(kind.service, createGrpcTransport({ baseUrl, sessionManager })));
}

function refusedWith(code: string): (error: unknown) => boolean {
  return (error) => {
    assert.equal(fromRpcError(error).code, code, String(error));
    return true;
  };
}

/** A server with the examples of all earlier kinds. */
async function prepare(context: TestContext, kind: Kind) {
  const api = await startApi(context);
  await api.cache.waitForRevision((await api.manifests.create(anImage())).revision);
  for (const earlier of allKinds.slice(0, allKinds.indexOf(kind))) {
    await succeed(api, ...wordsOf(earlier.name), "create", ...earlier.example);
  }
  const create = (...more: readonly string[]) =>
    succeed(api, ...wordsOf(kind.name), "create", ...kind.example, ...more);
  return { api, calls: callsAt(context, api, kind), create, name: kind.example[0] };
}

async function storedKeys({ store }: ApiFixture): Promise<readonly string[]> {
  const ranges = await Promise.all(
    (["objects", "uses", "claims", "image-users"] as const).map((each) => store.range(kindPrefix(each))),
  );
  return ranges.flatMap(({ entries }) => entries.map(({ key }) => key));
}

for (const kind of allKinds) {
  describe(`the kind ${kind.name}`, () => {
    test("changes need a role that may write, and are audited", () => {
      for (const method of [kind.methods.create, kind.methods.update, kind.methods.delete]) {
        const { role, audited } = getOption(method, rules);
        assert.ok(audited && (role === CallerRole.OPERATOR || role === CallerRole.ADMIN), method.name);
        assert.equal("project" in method.input.field, !isProjectKind(kind), `${method.name} and the field project`);
      }
    });

    test("a new object is found by its name and its ID, and says who created it", async (context) => {
      const { api, calls, create, name } = await prepare(context, kind);
      assert.equal(await create("--label", "team=web"), `${nounOf(kind.name)} ${name} is created\n`);
      const object = await calls.get({ name }, {});
      const { id, generation, labels, created, updated } = object.metadata;
      assert.deepEqual([generation, labels, created?.caller, updated], [1, { team: "web" }, "owner", created]);
      assert.match(created?.trace?.traceId ?? "", /^[0-9a-f]{32}$/);
      assert.deepEqual(await calls.get({ name: id }, {}), object);
      assert.match(await succeed(api, ...wordsOf(kind.name), "get", name), new RegExp(`^ID +${id}$`, "m"));
      assert.match(await succeed(api, ...wordsOf(kind.name), "list"), new RegExp(`^${name} .*team=web`, "m"));
      assert.equal(await succeed(api, ...wordsOf(kind.name), "list", "-q", "--label", "team=web"), `${name}\n`);
      assert.equal(await succeed(api, ...wordsOf(kind.name), "list", "-q", "--label", "team=db"), "");
      assert.match(await succeed(api, "explain", kind.name, name), /owner +created it\n +trace [0-9a-f]{32}/);
      assert.ok((await succeed(api, "__complete", ...wordsOf(kind.name), "delete", "")).split("\n").includes(name));
    });

    test("a stored spec is complete: sending it again changes nothing", async (context) => {
      const { api, calls, create, name } = await prepare(context, kind);
      await create();
      const { metadata } = await calls.get({ name }, {});
      const { spec } = api.cache.snapshot().objectById(kind, metadata.id) ?? assert.fail("it is not in the cache");
      assert.deepEqual(changedFields(kind, spec, parseSpec(kind, spec)), []);
      assert.deepEqual((await calls.update({ name, spec }, {})).metadata, metadata);
    });

    test("of several requests for one name, on two servers, exactly one succeeds", async (context) => {
      const { api } = await prepare(context, kind);
      const other = await startApi(context, { store: api.store });
      const results = await Promise.all(
        [api, other, api, other].map((server) => run(server, ...wordsOf(kind.name), "create", ...kind.example)),
      );
      const refused = results.filter(({ exitCode }) => exitCode !== 0);
      assert.equal(refused.length, 3);
      for (const { errors } of refused) assert.match(errors, /already exists/);
    });

    test("a repeated request gets its first answer and has no further effect", async (context) => {
      const { api, calls, create, name } = await prepare(context, kind);
      const creation = ["--operation-id", "first", "-o", "json"];
      const idOf = (json: string) => (JSON.parse(json) as { metadata: { id: string } }).metadata.id;
      const id = idOf(await create(...creation));
      const update = { name, labels: { a: "1" }, operationId: "second" };
      await calls.update(update, {});
      await calls.update({ name, labels: { a: "2" } }, {});
      assert.deepEqual((await calls.update(update, {})).metadata.labels, { a: "1" });
      assert.deepEqual((await calls.get({ name }, {})).metadata.labels, { a: "2" });
      await assert.rejects(calls.update({ ...update, labels: { a: "3" } }, {}), refusedWith("OPERATION_ID_REUSED"));

      await calls.delete({ name, operationId: "third" }, {});
      assert.equal(idOf(await create(...creation)), id);
      await assert.rejects(calls.get({ name }, {}), refusedWith("OBJECT_NOT_FOUND"));
      assert.notEqual(idOf(await create("-o", "json")), id);
      await calls.delete({ name, operationId: "third" }, {});
      await succeed(api, ...wordsOf(kind.name), "get", name);
    });

    test("concurrent updates lose nothing, and a request for an earlier generation is refused", async (context) => {
      const { api, calls, create, name } = await prepare(context, kind);
      await create();
      const other = callsAt(context, await startApi(context, { store: api.store }), kind);
      const keys = Array.from({ length: 40 }, (_, index) => `key-${index}`);
      await Promise.all(
        keys.map((key, index) => (index % 2 ? calls : other).update({ name, labels: { [key]: "" } }, {})),
      );
      const { metadata } = await calls.update({ name, removedLabels: ["key-0"], generation: 41 }, {});
      assert.deepEqual([metadata.generation, Object.keys(metadata.labels).length], [42, 39]);
      await assert.rejects(
        calls.update({ name, labels: { a: "" }, generation: 41 }, {}),
        refusedWith("OBJECT_CHANGED"),
      );
      await assert.rejects(calls.delete({ name, generation: 41 }, {}), refusedWith("OBJECT_CHANGED"));
    });

    test("what an object uses cannot be deleted, and its deletion leaves no key", async (context) => {
      const { api, calls, create, name } = await prepare(context, kind);
      const before = await storedKeys(api);
      await create();
      const { metadata, spec } = await calls.get({ name }, {});
      for (const used of usesOf(kind, metadata.project, spec)) {
        const { errors } = await run(api, ...wordsOf(used.kind), "delete", used.name);
        assert.match(errors, new RegExp(`always exists|${nounOf(kind.name)} ${name}`), pathOf(used));
      }
      await succeed(api, ...wordsOf(kind.name), "delete", name, ...(kind.remains === undefined ? [] : ["--purge"]));
      assert.deepEqual(await storedKeys(api), before);
      assert.match(
        (await run(api, ...wordsOf(kind.name), "delete", name)).errors,
        new RegExp(`there is no ${nounOf(kind.name)} ${name}`),
      );
    });

    test("a watch sends what exists, then every change", async (context) => {
      const { calls, create, name } = await prepare(context, kind);
      await create("--label", "seen=yes");
      const events = calls.watch({ labels: { seen: "yes" } }, { signal: context.signal })[Symbol.asyncIterator]();
      const next = async () => {
        const { done, value } = await events.next();
        const { event } = done ? assert.fail("the watch has ended") : value;
        return event.case === "changed" ? `generation ${event.value.metadata.generation}` : event.case;
      };
      assert.deepEqual([await next(), await next()], ["generation 1", "synced"]);
      await calls.update({ name, labels: { more: "" } }, {});
      assert.equal(await next(), "generation 2");
      await calls.delete({ name }, {});
      assert.equal(await next(), "deleted");
    });

    test("pages contain every object once, in order", async (context) => {
      const { api, calls, create } = await prepare(context, kind);
      await create();
      const paths: string[] = [];
      let pageToken = "";
      do {
        const page = await calls.list({ pageSize: 1, pageToken, allProjects: true }, {});
        paths.push(...page.items.map((object) => pathOf(nameOf(kind, object))));
        pageToken = page.nextPageToken;
      } while (pageToken !== "");
      const stored = api.cache.snapshot().objects(kind);
      assert.deepEqual(paths, Array.from(stored, (object) => pathOf(nameOf(kind, object))).toSorted());
    });

    test("invalid names, labels and fields are refused, and nothing is stored", async (context) => {
      const { api, calls, create, name } = await prepare(context, kind);
      await create();
      const before = await storedKeys(api);
      const invalid = refusedWith("INVALID_ARGUMENT");
      for (const bad of ["", "A", "a/b", "a".repeat(64)])
        await assert.rejects(calls.create({ name: bad }, {}), invalid);
      await assert.rejects(calls.update({ name, labels: { "a b": "" } }, {}), invalid);
      await assert.rejects(calls.update({ name, resetFields: ["nothing"] }, {}), invalid);
      await assert.rejects(calls.update({ name, removedLabels: ["nothing"] }, {}), invalid);
      assert.deepEqual(await storedKeys(api), before);
    });
  });
}

test("a VM has the same metadata as every other object", async (context) => {
  const api = await startApi(context);
  await api.cache.waitForRevision((await api.manifests.create(anImage())).revision);
  await succeed(api, "vm", "create", "web", "--image", "demo", "--label", "team=web", "--operation-id", "first");
  await succeed(api, "vm", "stop", "web", "--operation-id", "second");
  const { vm } = fromJsonString(GetVmResponseSchema, await succeed(api, "vm", "get", "web", "-o", "json"));
  const { id, name, project, labels, generation, created, updated } = vm?.metadata ?? assert.fail("there is none");
  assert.deepEqual([id, name, project, labels, generation], [vm?.id, "web", "default", { team: "web" }, 2]);
  assert.deepEqual([created?.operationId, updated?.operationId, updated?.caller], ["first", "second", "owner"]);
  assert.match(await succeed(api, "vm", "get", "web"), /^Changed .* by owner$/m);
  await succeed(api, "vm", "update", "web", "--label", "tier=front");
  const changed = fromJsonString(GetVmResponseSchema, await succeed(api, "vm", "get", "web", "-o", "json"));
  assert.equal(changed.vm?.metadata?.generation, 3, "a label counts");
  const [listed] = fromJsonString(ListVmsResponseSchema, await succeed(api, "vm", "list", "-o", "json")).vms;
  assert.deepEqual([listed?.name, listed?.metadata], ["web", undefined], "lists stay small");
});
