/**
 * No call shows what its caller must not read: nobody a secret or a credential, viewers no command, and users of a
 * project no address of a node.
 *
 * Values are planted wherever the cluster keeps or reports such things. Then each role sends every call that it may, and
 * all answers and errors are searched for them. `hide-details.test.ts` tries every field of every answer.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { type DescField, type DescMessage, type Message, toJsonString } from "@bufbuild/protobuf";
import { isReflectMessage, reflect, type ReflectList, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import type { Transport } from "@connectrpc/connect";
import { rulesOf } from "#api/call/method-rules.ts";
import { PlannedChangeSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ImageSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { StackServiceSchema } from "#gen/api/blixard/v1/stack_pb.ts";
import { FileMountSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { type Grants, hasRole, isUserRole, mayCall } from "#model/access/principal.ts";
import { type Answer, linesFor, methodsOfUsers, send } from "#test/support/every-call.ts";
import { FOR_NOBODY, FOR_OPERATORS, IPV4, startPlantedShop } from "#test/support/planted-shop.ts";
import type { ProjectScene } from "#test/support/project-scene.ts";
import { audienceOf } from "#wire/hidden-values.ts";
import { imageToMessage } from "#wire/image-message.ts";

const ADDRESS = /192\.168\.77\.1\b|fd77::1/;
const COMMAND = new RegExp(FOR_OPERATORS);
/** Shorter values also occur by chance. */
const SHORTEST_SECRET = 8;

/** Returns the fields that the messages have set, with their texts. */
function findValues(messages: readonly ReflectMessage[], found = new Map<DescField, string[]>()) {
  for (const message of messages) {
    for (const field of message.fields.filter((each) => message.isSet(each))) {
      const value = message.get(field);
      const items: unknown[] =
        field.fieldKind === "list" || field.fieldKind === "map" ? [...(value as ReflectList).values()] : [value];
      const texts = items.flatMap((item) =>
        item instanceof Uint8Array ? Buffer.from(item).toString("latin1") : typeof item === "string" ? item : [],
      );
      found.getOrInsert(field, []).push(...texts);
      findValues(
        items.filter((item) => isReflectMessage(item)),
        found,
      );
    }
  }
  return found;
}

function storedValues({ api }: ProjectScene): ReadonlyMap<DescField, readonly string[]> {
  const view = api.cache.snapshot();
  const objects = allKinds.flatMap((kind) =>
    [...view.objects(kind)].map((each) => reflect(kind.schema, each as Message)),
  );
  const images = [...view.images.values()].map(({ value }) => reflect(ImageSchema, imageToMessage(value, [])));
  return findValues([...objects, ...images]);
}

function fieldsIn(schema: DescMessage, found = new Set<DescField>()): ReadonlySet<DescField> {
  for (const field of schema.fields)
    if (!found.has(field) && found.add(field) && field.message) fieldsIn(field.message, found);
  return found;
}

/** Sends every call that the caller may make. It fails if an answer lacks its content, or has a secret. */
async function sweep(scene: ProjectScene, transport: Transport, grants: Grants): Promise<readonly Answer[]> {
  const secrets = [...storedValues(scene)]
    .flatMap(([field, texts]) => (audienceOf(field) === "nobody" ? texts.flatMap((text) => text.split("\n")) : []))
    .filter((text) => text.length >= SHORTEST_SECRET && !text.startsWith("-----") && !text.startsWith("#!"));
  const principal = { kind: "user", name: "", ...grants } as const;
  const answers: Answer[] = [];
  const mistakes: string[] = [];
  for (const line of linesFor(scene.api)) {
    const { requiredRole: role, scope } = rulesOf(line.method);
    const isInShop = isUserRole(role) && (scope === "project" || scope === "any-project");
    // Other calls are refused before their handlers run.
    if (!(isInShop ? hasRole(principal, role, "shop") : mayCall(principal, role, scope))) continue;
    const answer = await send(transport, line);
    const { method, outcome, text } = answer;
    if (outcome !== line.outcome) mistakes.push(`${method.name} ends with ${outcome}: ${text.slice(0, 200)}`);
    // A snapshot is the whole store, whose encryption has its own tests.
    const leak =
      method.name === "SaveSnapshot" ? undefined : [FOR_NOBODY, ...secrets].find((secret) => text.includes(secret));
    if (leak !== undefined)
      mistakes.push(`${method.name} shows ${text.slice(Math.max(0, text.indexOf(leak) - 100)).slice(0, 150)}`);
    answers.push(answer);
  }
  assert.deepEqual(mistakes, []);
  return answers;
}

function callsWith(pattern: RegExp, answers: readonly Answer[]): readonly string[] {
  return answers.filter(({ text }) => pattern.test(text)).map(({ method }) => method.name);
}

function assertIncludes(found: readonly string[], names: string): void {
  const missing = names.split(" ").filter((name) => !found.includes(name));
  assert.deepEqual(missing, [], "these calls did not find the planted values");
}

const inShop = (role: "viewer" | "operator"): Grants => ({ role: undefined, projects: new Map([["shop", role]]) });

test("no call shows a role more than it may read", async (context) => {
  const scene = await startPlantedShop(context);

  await context.test("this test knows every call, and has a value in every hidden field", () => {
    const known = new Set(linesFor(scene.api).map(({ method }) => method));
    assert.deepEqual(
      methodsOfUsers.filter((method) => !known.has(method)).map(String),
      [],
      "add these to every-call.ts",
    );
    const planted = storedValues(scene);
    const hidden = [
      ...methodsOfUsers.reduce((found, { output }) => found.union(fieldsIn(output)), new Set<DescField>()),
    ];
    // A plan repeats planted settings. An archive has only a digest, and a fingerprint is a hash.
    const isDerived = (field: DescField) =>
      field.parent === PlannedChangeSchema ||
      field === FileMountSchema.field.archive ||
      field === StackServiceSchema.field.fingerprint;
    const missing = hidden.filter(
      (field) => audienceOf(field) !== "viewers" && !planted.has(field) && !isDerived(field),
    );
    assert.deepEqual(missing.map(String), [], "plant these in planted-shop.ts");
  });

  await context.test("a viewer of the cluster reads addresses, but no command", async () => {
    const viewer = await scene.logIn("bob", "--role viewer");
    const answers = await sweep(scene, viewer.transport(), { role: "viewer" });
    assert.deepEqual(callsWith(COMMAND, answers), []);
    assertIncludes(
      callsWith(ADDRESS, answers),
      "GetVm ListVms WatchVms ExplainVm ReadVmLog ListTrash GetTrace ExplainConnection InspectNetwork GetVolume GetGroup GetJob",
    );
    assertIncludes(callsWith(/"Ready command"/, answers), "ExplainGroup ExplainService");
    assert.equal((await viewer.client(VmService).searchVms({ project: "shop", text: FOR_OPERATORS })).vms.length, 0);
  });

  await context.test("a viewer of the project reads neither, although it is an admin of another one", async () => {
    await scene.owner.run("access create eve --role admin --project blog");
    const eve = await scene.logIn("eve", "--role viewer --project shop");
    const answers = await sweep(scene, eve.transport(await scene.startAgent()), inShop("viewer"));
    assert.deepEqual([...callsWith(COMMAND, answers), ...callsWith(ADDRESS, answers)], []);
  });

  await context.test(
    "an operator of the project reads commands without their credentials, and no address",
    async () => {
      const rights = ["host-ports", "host-names", "backup-targets", "delete-backups"] as const;
      const ada = await scene.logIn("ada", `--role operator --project shop --allow ${rights.join(" --allow ")}`);
      assert.match(await ada.run("vm get web"), /cannot reach node-1:7001/);
      assert.doesNotMatch(await ada.fail("network create near --range 192.168.77.0/24"), ADDRESS);
      const answers = await sweep(scene, ada.transport(), { ...inShop("operator"), rights });
      assert.deepEqual(callsWith(ADDRESS, answers), []);
      assertIncludes(
        callsWith(COMMAND, answers),
        "GetVm ListVms SearchVms WatchVms CreateVm UpdateVm DeleteVm GetImage ListImages GetTemplate GetTrace GetGroup UpdateGroup ListJobs ExplainGroup ExplainService GetApply UndoApply Export",
      );
    },
  );

  await context.test("the node has logged, audited and traced no command and no credential", () => {
    const { logs, spans } = scene.api.telemetry;
    const recorded = [...logs, ...spans].map((each) => inspect(each, { depth: null, breakLength: Infinity }));
    assert.ok(recorded.some((text) => text.includes("UpdateVm web: accepted")));
    // The audit names the program of `vm exec` on purpose.
    const settings = recorded.filter((text) => !/(Exec|RunCommand) web: accepted/.test(text));
    assert.deepEqual(
      settings.filter((text) => COMMAND.test(text) || text.includes(FOR_NOBODY)),
      [],
    );
  });
});

test("callers whose answers have hidden values", async (context) => {
  const scene = await startPlantedShop(context);
  const eve = await scene.logIn("eve", "--role operator --project shop");
  const [vms, groups] = [eve.client(VmService), eve.client(GroupService)];
  const view = () => scene.api.cache.snapshot();

  await context.test("can send back what they have read, and the true values stay", async () => {
    const readVm = () => view().findVm("web", "shop")?.intent.pending?.spec ?? assert.fail();
    const readGroup = () => view().object(groupKind, "shop", "web") ?? assert.fail();
    const [vm, group] = [readVm(), readGroup()];
    const { command, entrypoint, readyCommand, programs, labels } =
      (await vms.getVm({ vm: "web" })).vm?.pending?.spec ?? assert.fail();
    assert.match(readyCommand, /-p\(not shown\)$/);
    await vms.updateVm({ vm: "web", spec: { command, entrypoint, readyCommand, programs, labels, vcpus: 2 } });
    assert.deepEqual(readVm(), { ...vm, vcpus: 2 });

    const { spec = assert.fail(), metadata } = await groups.getGroup({ name: "web" });
    const shown = { ...(spec.vm ?? assert.fail()), files: [] };
    await groups.updateGroup({ name: "web", labels: metadata?.labels ?? {}, spec: { ...spec, vm: shown, count: 5 } });
    assert.deepEqual([readGroup().spec.vm, readGroup().metadata.labels], [group.spec.vm, group.metadata.labels]);
    assert.equal(readGroup().spec.count, 5);
  });

  await context.test("cannot store a placeholder in place of a value", async () => {
    const { command } = (await vms.getVm({ vm: "web" })).vm?.pending?.spec ?? assert.fail();
    const refusal = { message: /command: it contains "\(not shown\)"/ };
    const spec = { image: "web", command };
    await assert.rejects(vms.updateVm({ vm: "web", spec: { command: [...command, "--more"] } }), refusal);
    await assert.rejects(vms.createVm({ name: "copy", spec }), refusal);
    await assert.rejects(groups.createGroup({ name: "copy", spec: { vm: spec } }), refusal);
    await vms.createVm({ name: "own-text", spec: { image: "web", environment: ["A=(not shown)"] } });
  });

  await context.test("read no command in an error", async () => {
    const readyCommand = `${FOR_OPERATORS} \u0007`;
    await assert.rejects(vms.updateVm({ vm: "web", spec: { readyCommand } }), /readyCommand: this text cannot be used/);
  });

  await context.test("see the address at which an admin has published their port", async () => {
    await scene.owner.run(`vm create db --image web --publish ${IPV4}:5432:5432 --project shop`);
    for (const command of ["vm get db", "export"]) assert.match(await eve.run(command), /192\.168\.77\.1:5432/);
  });

  await context.test("read no more commands in a watch when they become viewers", async () => {
    const end = new AbortController();
    context.after(() => end.abort());
    let isViewer = false;
    for await (const event of vms.watchVms({ vm: "web" }, { signal: end.signal })) {
      const text = toJsonString(VmService.method.watchVms.output, event);
      if (text.includes("later")) return assert.doesNotMatch(text, COMMAND);
      if (isViewer) continue;
      isViewer = true;
      await scene.owner.run("access create eve --role viewer --project shop");
      await scene.owner.run("vm update web --label when=later --project shop");
    }
    assert.fail("the watch has ended");
  });

  await context.test("read no secret and no credential by any call, even as admins", async () => {
    const admin = await scene.logIn("ada", "--role admin");
    assertIncludes(callsWith(COMMAND, await sweep(scene, admin.transport(), { role: "admin" })), "GetVm GetGroup");
  });
});
