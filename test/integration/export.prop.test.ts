/** Exports of random objects of every kind. New kinds and new fields of VMs are included by themselves. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import fc from "fast-check";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import type { Field, Kind } from "#kinds/kind.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { callsOf } from "#kinds/object-calls.ts";
import { buildSpec, type FieldValue, readField } from "#kinds/spec.ts";
import { parseVmSpecValues, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { anyCharacter } from "#test/support/any-character.ts";
import { type ApplyScene, createApplyScene } from "#test/support/apply-scene.ts";
import { followsFileSchema } from "#test/support/file-schema.ts";
import { anyVmSpecInput } from "#test/support/vm-spec-arbitrary.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { vmOf } from "#kinds/vm-settings.ts";
import { anImage } from "#test/support/store-fixtures.ts";

/** Also texts that look like TOML or like references. */
const anyText = fc.oneof(
  fc.string({ unit: anyCharacter, maxLength: 6 }),
  fc.constantFrom('"', "\\", "${env:HOME}", "$${file:x}", "${env:"),
);
const anyLabels = fc.dictionary(fc.constantFrom("app", "a.b/c", "0"), anyText, { noNullPrototype: true });

function anyValue(field: Field): fc.Arbitrary<FieldValue> {
  switch (field.kind) {
    case "integer":
    case "duration":
      return fc.integer({ min: field.minimum, max: field.maximum });
    case "size":
      return fc
        .integer({ min: field.minimum / field.multipleOf, max: field.maximum / field.multipleOf })
        .map((n) => n * field.multipleOf);
    case "flag":
      return fc.boolean();
    case "choice":
      return fc.constantFrom(...field.choices);
    case "text":
      return anyText;
    case "terms":
    case "words":
      return fc.array(fc.oneof(fc.constantFrom("app=web", "!gpu", "80", "53/udp"), anyText), { maxLength: 2 });
  }
}

/** Differs from the kind's example in some fields. */
const anyObject = fc.oneof(
  ...allKinds.map((kind) =>
    fc.record({
      kind: fc.constant(kind),
      labels: anyLabels,
      values: fc.record(Object.fromEntries(kind.fields.map(({ name, field }) => [name, anyValue(field)])), {
        requiredKeys: [],
      }),
    }),
  ),
);
const anyVm = fc.record({
  input: anyVmSpecInput,
  image: fc.constantFrom("app", "v1"),
  preferred: fc.constantFrom(undefined, { kind: "private", network: networkKind.example[0] } as const),
  command: fc.array(anyText, { maxLength: 2 }),
  labels: anyLabels,
  stopped: fc.boolean(),
  count: fc.integer({ min: 1, max: 3 }),
});

/** Random input is often not valid, or asks for what no node has. */
async function unlessRefused(work: () => Promise<unknown>): Promise<void> {
  await work().catch((error: unknown) => assert.notEqual(fromRpcError(error).fault, "system", String(error)));
}

/** Provides them under the names that an export uses. */
async function provideSecrets(from: ApplyScene, to: ApplyScene): Promise<void> {
  const view = from.api.cache.snapshot();
  const setVariable = (value: string, project: string, kind: string, name: string, ...field: readonly string[]) => {
    const parts = ["SECRET", project.toUpperCase(), kind, name.toUpperCase(), ...field];
    to.environment[parts.join("_").replaceAll(/\W/g, "_")] = value;
  };
  for (const { intent } of view.vms().toArray()) {
    const { name } = intent;
    await to.write(`${intent.project}.vm.${name}.user-data`, `${intent.spec.userData}\n`);
    for (const [key = "", ...value] of intent.spec.environment.map((each) => each.split("=")))
      setVariable(value.join("="), intent.project, "vm", name, "env", key);
  }
  // An export only names the secrets.
  for (const { metadata, spec } of from === to ? [] : view.objects(secretKind)) {
    const file = await to.write("value", "any value");
    await to.succeed("secret", "create", metadata.name, "--purpose", spec.purpose, "--from-file", file);
  }
  for (const kind of allKinds) {
    for (const { metadata, spec } of view.objects(kind)) {
      for (const field of kind.fields.filter(({ isSecret }) => isSecret)) {
        const names = [metadata.project, kind.name, metadata.name, field.descriptor.name] as const;
        const value = readField(spec, field);
        if (typeof value === "object") value.forEach((each, index) => setVariable(each, ...names, `${index + 1}`));
        else setVariable(String(value), ...names);
      }
    }
  }
}

test("an export follows the JSON Schema, changes nothing when it is applied, and creates the same on a new cluster", async () => {
  const created = new Set<string>();
  const property = fc.asyncProperty(
    fc.array(anyObject, { maxLength: 12, size: "max" }),
    fc.array(anyVm, { maxLength: 12, size: "max" }),
    async (objects, vms) => {
      await using ending = new AsyncDisposableStack();
      const context = { after: (end: () => unknown) => ending.defer(async () => void (await end())) } as Parameters<
        typeof createApplyScene
      >[0];
      const [scene, fresh] = [await createApplyScene(context), await createApplyScene(context)];
      // The examples of groups and jobs use it.
      for (const { api } of [scene, fresh])
        await api.cache.waitForRevision((await api.manifests.create(anImage({ name: "demo" }))).revision);
      const baseUrl = "http://localhost";
      const sessionManager = new Http2SessionManager(
        baseUrl,
        {},
        { createConnection: () => connect(scene.api.addresses.unix) },
      );
      ending.defer(() => sessionManager.abort());
      const transport = createGrpcTransport({ baseUrl, sessionManager });
      const callsFor = (kind: Kind) => callsOf(kind, createClient(kind.service, transport));

      for (const kind of allKinds) await scene.succeed(...kind.name.split("-"), "create", ...kind.example);
      for (const [index, { kind, labels, values }] of objects.entries()) {
        const example = await callsFor(kind).get({ name: kind.example[0] }, {});
        const spec = buildSpec(
          kind,
          (field) => values[field.name] ?? readField(example.spec, field),
          vmOf(example.spec),
        );
        await unlessRefused(() => callsFor(kind).create({ name: `object${index}`, labels, spec }, {}));
      }
      for (const [index, { input, image, preferred, command, labels, stopped, count }] of vms.entries()) {
        for (let number = 1; number <= count; number++) {
          await unlessRefused(async () => {
            const values = parseVmSpecValues({
              ...(image === "app" && { command }),
              labels,
              network: preferred,
              ...(input as VmSpecInput),
              image,
            });
            // A port of the host belongs to one VM.
            const network =
              values.network.kind === "user"
                ? {
                    ...values.network,
                    ports: values.network.ports.map((port, n) => ({
                      ...port,
                      hostPort: port.hostPort && 1000 * number + 10 * index + n,
                    })),
                  }
                : values.network;
            await createClient(VmService, transport).createVm({
              name: `vm${index}-${number}`,
              stopped,
              spec: vmSpecToMessage({ ...values, network }),
            });
            created.add("vm");
          });
        }
      }

      const text = await scene.succeed("export", "--all-projects");
      assert.ok(followsFileSchema(text), text);
      for (const kind of allKinds) assert.ok(text.includes(`[[${kind.name}]]`), text);
      for (const each of [scene, fresh]) await provideSecrets(scene, each);
      assert.match(
        await scene.succeed("apply", "-f", await scene.write("all.toml", text)),
        /^0 created, 0 updated, 0 deleted/,
        text,
      );
      await fresh.succeed("apply", "-f", await fresh.write("all.toml", text));
      assert.equal(await fresh.succeed("export", "--all-projects"), text);
      const specsOf = ({ api }: ApplyScene) =>
        api.cache
          .snapshot()
          .vmsByName("default")
          .map(({ intent }) => [intent.name, intent.desiredState, intent.spec])
          .toArray();
      assert.deepEqual(specsOf(fresh), specsOf(scene));
    },
  );
  await fc.assert(property, { numRuns: 8 });
  assert.ok(created.has("vm"));
});

test("the JSON Schema refuses what the reader refuses", () => {
  assert.ok(followsFileSchema('set = "a"\n[[vm]]\nname = "web"\nconstraints = "zone=a"\npublish = [80, "8080:80"]'));
  for (const line of [
    'memroy = "1GiB"',
    "memory = 1",
    "vcpus = 0",
    'restart = "sometimes"',
    'disks = [{ name = "a" }]',
  ]) {
    assert.ok(!followsFileSchema(`[[vm]]\nname = "web"\n${line}`), line);
  }
  assert.ok(!followsFileSchema("[[vm]]") && !followsFileSchema('[[vms]]\nname = "web"'));
});
