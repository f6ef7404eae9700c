import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type DescMessage, getOption } from "@bufbuild/protobuf";
import { BackupJobSchema, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupTargetStatusSchema } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { for_operators as forOperators } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { file_blixard_store_v1_apply } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { file_blixard_store_v1_records, VmAnswerRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { secretKind, type StoredSecret } from "#kinds/declared/secret/secret.ts";
import { placeholders } from "#model/secret/lost-settings.ts";
import { secretFields } from "#model/vm/vm-spec.ts";
import { intentOf } from "#test/support/cache-scene.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyring } from "#test/support/memory-keyring.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { objectKey, STORE_PREFIX, vmKey } from "../kv/keys.ts";
import { objectCodec, vmIntentCodec } from "../records/codecs.ts";
import { getKey, putRecord, readRecord } from "../writes/transaction-parts.ts";
import { findLoss, recordsWithSecrets, replaceKey, sealWithPresentKey } from "./change-key.ts";
import { createKey, formatKeys } from "./keyring.ts";
import { canHaveSecrets, schemasWithSecrets } from "./public-part.ts";
import { createSealingStore } from "./sealing-store.ts";

const codec = objectCodec(secretKind);
const keyIn = (project: string): string => objectKey({ kind: "secret", project, name: "db" });
const record = create(secretKind.schema, { metadata: { name: "db" }, spec: { value: "open sesame" } }) as StoredSecret;
const write = (store: KeyValueStore, project: string) =>
  store.transact({ compare: [], success: [putRecord(keyIn(project), codec, record)] });

async function prepare() {
  const raw = createMemoryKeyValueStore({ clock: createManualClock() });
  const keyring = createMemoryKeyring();
  const store = createSealingStore(raw, keyring);
  const { revision } = await write(store, "shop");
  const stored = Buffer.from((await raw.get(keyIn("shop")))?.value ?? []);
  return { raw, keyring, store, revision, stored };
}

test("every way of reading returns the secret, which the store does not have", async (context) => {
  const { store, stored, revision } = await prepare();
  assert.deepEqual([stored.includes("db"), stored.includes("sesame")], [true, false]);
  const key = keyIn("shop");
  const entries = [
    await store.get(key),
    (await store.range(key)).entries[0],
    (await Array.fromAsync(store.pages([key])))[0]?.entries[0],
    (await store.transact({ compare: [], success: [getKey(key)] })).gets[0],
  ];
  for await (const { events } of store.watch(STORE_PREFIX, revision, context.signal)) {
    entries.push(events[0]?.kind === "put" ? events[0].entry : undefined);
    break;
  }
  for (const entry of entries) assert.deepEqual(entry && codec.decode(entry).value, record);
});

test("a record that was moved or changed in any byte gives no secret", async () => {
  const { raw, store, stored } = await prepare();
  async function readAs(key: string, value: Uint8Array): Promise<string> {
    await raw.transact({ compare: [], success: [{ kind: "put", key, value }] });
    return (await readRecord(store, key, codec))?.value.spec.value ?? "";
  }
  await assert.rejects(readAs(keyIn("other"), stored), { code: "STORE_CORRUPT" });
  for (const [index, byte] of stored.entries())
    assert.equal(await readAs(keyIn("shop"), stored.with(index, byte ^ 0x10)).catch(() => ""), "", `byte ${index}`);
  assert.equal(await readAs(keyIn("shop"), stored), "open sesame");
});

test("after a replacement, nothing has the old key, not even a write that began before it", async () => {
  const { raw, keyring } = await prepare();
  const oldKeys = await keyring.all();
  const operation = { operationId: "one", requestDigest: "00", timeMs: 0 };
  const replace = () => replaceKey({ raw, keyring }, operation, () => keyring.create(), {});
  let replacement: Promise<string> | undefined;
  const overtaken: KeyValueStore = {
    ...raw,
    transact: (transaction) => (replacement ??= replace()).then(() => raw.transact(transaction)),
  };
  assert.ok((await write(createSealingStore(overtaken, keyring), "late")).succeeded);
  const { missingKeyIds, objects } = await findLoss(recordsWithSecrets(raw), oldKeys);
  assert.deepEqual(objects, ["secret db in project late", "secret db in project shop"]);
  assert.deepEqual([await replace()], missingKeyIds, "a repeated request makes no further key");
});

test("a replacement also encrypts a record that was stored without a key", async () => {
  const { raw, keyring, store } = await prepare();
  await write(raw, "old");
  const operation = { operationId: "one", requestDigest: "00", timeMs: 0 };
  await replaceKey({ raw, keyring }, operation, () => keyring.create(), {});
  assert.equal((await readRecord(raw, keyIn("old"), codec))?.value.spec.value, "");
  assert.deepEqual((await readRecord(store, keyIn("old"), codec))?.value, record);
});

test("a server takes a missing key only from a server that has the right one", async () => {
  const { raw, keyring } = await prepare();
  const files = [formatKeys(new Map([createKey()]))];
  const other = createMemoryKeyring(() => files);
  const read = () => readRecord(createSealingStore(raw, other), keyIn("shop"), codec);
  await assert.rejects(read(), { code: "CLUSTER_KEY_MISSING" });
  files.push(formatKeys(await keyring.all()));
  assert.deepEqual((await read())?.value, record);
  assert.deepEqual([...(await other.all()).keys()], [...(await keyring.all()).keys()]);
});

test("plain records of VMs get encrypted, keep their content, and overwrite no newer change", async () => {
  const { raw, keyring, store } = await prepare();
  const intentWith = (id: string, value: string) => {
    const intent = intentOf(id, 1);
    return { ...intent, spec: { ...intent.spec, environment: [`PASSWORD=${value}`] } };
  };
  const put = (into: KeyValueStore, id: string, value: string) =>
    into.transact({ compare: [], success: [putRecord(vmKey(id), vmIntentCodec, intentWith(id, value))] });
  const ids = Array.from({ length: 600 }, (_, index) => `vm-${index}`);
  for (const id of ids) await put(raw, id, "sesame");
  let change: Promise<unknown> | undefined;
  const overtaken: KeyValueStore = {
    ...raw,
    transact: (transaction) => (change ??= put(store, "vm-0", "newer sesame")).then(() => raw.transact(transaction)),
  };
  await sealWithPresentKey({ raw: overtaken, keyring }, {});
  const { entries, revision } = await raw.range(STORE_PREFIX);
  assert.ok(!entries.some(({ value }) => Buffer.from(value).includes("sesame")));
  for (const id of ids) {
    const expected = vmIntentCodec.encode(intentWith(id, id === "vm-0" ? "newer sesame" : "sesame"));
    assert.deepEqual((await store.get(vmKey(id)))?.value, expected);
  }
  await sealWithPresentKey({ raw, keyring }, {});
  assert.equal((await raw.range(STORE_PREFIX)).revision, revision, "a second pass writes nothing");
  await assert.rejects(readRecord(raw, vmKey("vm-1"), vmIntentCodec), { code: "STORE_CORRUPT" }, "nobody misreads it");
});

test("every setting of a VM that somebody may not see is encrypted", () => {
  const hidden = VmSpecSchema.fields
    .filter((field) => getOption(field, forOperators))
    .map(({ localName }) => localName);
  // The entries of files have the option `secret`.
  assert.deepEqual([...Object.keys(placeholders), "files"].toSorted(), [...hidden, ...secretFields].toSorted());
});

test("every record that can have a secret is sealed", () => {
  // Answers are parts of the records of operations.
  const sealed = new Set<DescMessage>([VmAnswerRecordSchema, ...schemasWithSecrets.values()]);
  // The loop also visits the parts that it adds.
  for (const { fields } of sealed) for (const { message } of fields) if (message) sealed.add(message);
  for (const schema of [file_blixard_store_v1_records, file_blixard_store_v1_apply].flatMap(({ messages }) => messages))
    assert.ok(sealed.has(schema) || !canHaveSecrets(schema), `${schema.name} is missing in schemasWithSecrets`);
  for (const schema of [BackupSchema, BackupJobSchema, BackupTargetStatusSchema])
    assert.ok(!canHaveSecrets(schema), `${schema.name} is missing in schemasWithSecrets`);
});
