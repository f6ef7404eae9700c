import assert from "node:assert/strict";
import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { test, type TestContext } from "node:test";
import { archive, prepareScene } from "#test/support/archive-contract.ts";
import { aRequest, call, chunksOf } from "#test/support/archive-scene.ts";
import { type ObjectFate, startS3Double, targetIn } from "#test/support/s3-double.ts";

const CLASS = "x-amz-storage-class";
const refusal = [403, "InvalidObjectState"] as const;
const DEEP_ARCHIVE = { headers: { [CLASS]: "DEEP_ARCHIVE" }, refusal };
const ARCHIVED = { code: "BACKUP_ARCHIVED", hint: /restore-object/ };

/** The bucket has the backup `one`. */
async function aScene(context: TestContext) {
  const bucket = await startS3Double(context);
  const scene = await prepareScene(context, async () => targetIn(bucket));
  /** The backup knows that nothing has changed since `one`. */
  async function writeUnchanged(id: string) {
    const request = await aRequest(scene.folder, id, chunksOf("a b"));
    const parts = request.parts.map((part) => ({ ...part, from: { ...part.from, sha256: "same" } }));
    const hint = { mark: id, since: { backupId: "one", mark: "one" } };
    return archive.write(scene.target, { ...request, parts, hint }, call);
  }
  function change(prefix: string, fate: ObjectFate, minimumBytes = 0): void {
    for (const [key, { body }] of bucket.objects)
      if (key.startsWith(prefix) && body.length >= minimumBytes) bucket.objects.set(key, { body, ...fate });
  }
  await writeUnchanged("one");
  return { ...scene, bucket, writeUnchanged, change };
}

const unusable: Record<string, ObjectFate> = {
  "in DEEP_ARCHIVE": DEEP_ARCHIVE,
  "in GLACIER": { headers: { [CLASS]: "GLACIER" }, refusal },
  "in an archive tier": {
    headers: { [CLASS]: "INTELLIGENT_TIERING", "x-amz-archive-status": "ARCHIVE_ACCESS" },
    refusal,
  },
  "in another provider's archive": { headers: { [CLASS]: "COLD" }, refusal },
  "restored for a while": { headers: { [CLASS]: "COLD", "x-amz-restore": 'ongoing-request="false"' } },
  "encrypted with a disabled KMS key": {
    headers: { "x-amz-server-side-encryption-aws-kms-key-id": "old" },
    refusal: [400, "KMS.DisabledException"],
  },
};
for (const [name, fate] of Object.entries(unusable)) {
  test(`unchanged chunks that are ${name} are written again`, async (context) => {
    const { change, writeUnchanged, assertContent } = await aScene(context);
    // Like Amazon's rules, this leaves out small objects, such as the list of chunks.
    change("chunks/", fate, 4096);
    assert.ok((await writeUnchanged("two")).addedBytes > 2 * 4096);
    await assertContent("two", "a b");
  });
}

test("chunks in classes that can be read at once are neither read from the disk nor written again", async (context) => {
  const { change, writeUnchanged } = await aScene(context);
  for (const [index, name] of ["GLACIER_IR", "STANDARD_IA", "INTELLIGENT_TIERING"].entries()) {
    change("", { headers: { [CLASS]: name } });
    const { addedBytes, readBytes } = await writeUnchanged(`next-${index}`);
    assert.deepEqual([addedBytes, readBytes], [0, 0], name);
  }
});

for (const prefix of ["chunks/", "backups/"]) {
  test(`archived ${prefix} stop a restore and a prune with the reason, but not the next backup`, async (context) => {
    const { bucket, target, change, writeUnchanged, assertContent, listed } = await aScene(context);
    change(prefix, DEEP_ARCHIVE);
    await assert.rejects(assertContent("one", "a b"), ARCHIVED);
    bucket.refuse = ({ url }) => (url?.includes("?restore") ? [403, "AccessDenied"] : undefined);
    await assert.rejects(archive.prune(target, call), ARCHIVED);
    await writeUnchanged("two");
    await assertContent("two", "a b");
    assert.ok((await listed()).includes("two"));
  });
}

test("a prune has the manifests and the lists of chunks restored from the archive, and then continues", async (context) => {
  const { bucket, target, change, write, leaveChunks, assertContent } = await aScene(context);
  await write("two", "c");
  await leaveChunks("d");
  change("chunks/", DEEP_ARCHIVE);
  change("backups/one", DEEP_ARCHIVE);
  change("backups/two", unusable["in an archive tier"] ?? {});
  for (const count of [2, 4]) {
    for (const _ of ["requested", "in progress"])
      await assert.rejects(archive.prune(target, call), { code: "BACKUP_ARCHIVED", hint: /a later prune continues/ });
    assert.equal(bucket.restores.size, count);
    for (const key of bucket.restores.keys()) change(key, {});
  }
  const hasPeriod = ["one", "two"].map((id) => bucket.restores.get(`backups/${id}`)?.includes("<Days>"));
  assert.deepEqual(hasPeriod, [true, false]);
  assert.equal((await archive.prune(target, call)).removedChunks, 2);
  change("", {});
  await assertContent("one", "a b");
});

for (const answer of [refusal, [404, "NoSuchKey"], [403, "AccessDenied"]] as const) {
  test(`chunks that look fine are written again after a reader got ${answer[1]}`, async (context) => {
    const { change, writeUnchanged, assertContent } = await aScene(context);
    // First the data is lost, and then only the list of chunks.
    for (const minimumBytes of [4096, 0]) {
      change("chunks/", { refusal: answer }, minimumBytes);
      if (minimumBytes === 0) change("chunks/", {}, 4096);
      await assert.rejects(assertContent("one", "a b"));
      await writeUnchanged(`next-${minimumBytes}`);
      await assertContent("one", "a b");
    }
  });
}

test("a backup stays readable when the target's own file was only restored for a while", async (context) => {
  const { bucket, change, write, assertContent } = await aScene(context);
  change("", { headers: { [CLASS]: "GLACIER", "x-amz-restore": 'ongoing-request="false"' } });
  await write("two", "a");
  for (const [key, { headers }] of bucket.objects) if (headers?.[CLASS] === "GLACIER") change(key, DEEP_ARCHIVE);
  await assertContent("two", "a");
});

test("a server that has no server-side encryption is not taken for one that is down", async (context) => {
  const bucket = await startS3Double(context);
  bucket.refuse = ({ method }) => (method === "PUT" ? [501, "NotImplemented"] : undefined);
  await assert.rejects(archive.prepare(targetIn(bucket, { sse: "AES256" }), call), {
    code: "BACKUP_TARGET_REFUSED",
    hint: /without `--sse`/,
  });
});

test("a backup fails if the bucket archives new chunks at once", async (context) => {
  const { bucket, write, listed } = await aScene(context);
  bucket.fateOfNewChunks = DEEP_ARCHIVE;
  await assert.rejects(write("two", "c"), ARCHIVED);
  assert.deepEqual(await listed(), ["one"]);
});

test("the key is not blamed if the whole target is archived", async (context) => {
  const { bucket, target, change, write } = await aScene(context);
  change("", DEEP_ARCHIVE);
  await assert.rejects(write("two", "a"), { ...ARCHIVED, message: /blixard-backup\.json/ });
  bucket.objects.delete("blixard-backup.json");
  await assert.rejects(archive.prepare(target, call), ARCHIVED);
});

test("a token that expires during a backup is named as the reason", async (context) => {
  const { bucket, write } = await aScene(context);
  bucket.refuse = ({ url }) => (url?.includes("/chunks/") ? [400, "ExpiredToken"] : undefined);
  await assert.rejects(write("two", "a"), { message: /credentials .* have expired/, hint: /--session-token-file/ });
});

test("a server with an unknown certificate gets no request", async (context) => {
  const bucket = await startS3Double(context, "https");
  await assert.rejects(archive.prepare(targetIn(bucket), call), {
    message: /not trusted/,
    hint: /NODE_EXTRA_CA_CERTS/,
  });
});

test("a virtual-hosted bucket is called by its own name, whose address must be within reach", async (context) => {
  const bucket = await startS3Double(context);
  const { lookup } = dns;
  const mocked = context.mock.method(dns, "lookup", (_: string, options: dns.LookupOptions, callback: () => void) =>
    lookup("127.0.0.1", options, callback),
  );
  syncBuiltinESMExports();
  context.after(() => {
    mocked.mock.restore();
    syncBuiltinESMExports();
  });
  const addressing = "virtual";
  await assert.rejects(archive.prepare(targetIn(bucket, { addressing, reach: "private" }), call), {
    hint: /--reach nodes/,
  });
  bucket.refuse = ({ headers }) =>
    headers.host?.startsWith("bucket.") ? undefined : [403, "SecondLevelDomainForbidden"];
  await assert.rejects(archive.prepare(targetIn(bucket), call), { hint: /--s3-addressing virtual/ });
  const { write, assertContent } = await prepareScene(context, async () => targetIn(bucket, { addressing }));
  await write("one", "a");
  await assertContent("one", "a");
});

test("backups work on a server that allows one change of a name per second, and leave no lock", async (context) => {
  const { bucket, write, assertContent } = await aScene(context);
  const changes = new Map<string, number>();
  bucket.refuse = ({ method, url = "" }) => {
    if (method !== "PUT" && method !== "DELETE") return undefined;
    const [path = ""] = url.split("?");
    if (performance.now() < (changes.get(path) ?? 0)) return [429, "TooManyRequests"];
    changes.set(path, performance.now() + 1_000);
    return undefined;
  };
  // The first one ends within a second after it has written its lock, and the second one probes the server.
  bucket.objects.delete("backups/one");
  await archive.prune(targetIn(bucket), call);
  await write("two", "c");
  await assertContent("two", "c");
  assert.deepEqual([...bucket.objects.keys().filter((key) => key.startsWith("locks/"))], []);
});

test("a server may answer 403 for a missing object, and a refused one is still not taken for missing", async (context) => {
  const bucket = await startS3Double(context);
  bucket.missing = [403, "AccessDenied"];
  const { target, write, assertContent } = await prepareScene(context, async () => targetIn(bucket, { prefix: "own" }));
  await write("one", "a b");
  await assertContent("one", "a b");
  await assert.rejects(archive.get(target, "on", call), { code: "BACKUP_NOT_FOUND" });
  bucket.refuse = ({ url }) => (url?.includes("/backups/one") ? bucket.missing : undefined);
  await assert.rejects(archive.get(target, "one", call), { code: "BACKUP_TARGET_REFUSED" });
});

test("a job asks the wrong region only once, and without a body", async (context) => {
  const { bucket, write, assertContent } = await aScene(context);
  const misdirected: unknown[] = [];
  bucket.refuse = ({ method, headers }) => {
    if (headers.authorization?.includes("/eu-west-3/s3/")) return undefined;
    misdirected.push(method);
    return [301, "PermanentRedirect", { "x-amz-bucket-region": "eu-west-3" }];
  };
  await write("two", "c d");
  assert.deepEqual(misdirected, ["GET"]);
  await assertContent("two", "c d");
});

test("a manifest whose content the server has lost is reported, and its chunks stay", async (context) => {
  const { target, change, write, assertContent } = await aScene(context);
  await write("two", "c");
  change("backups/one", { refusal: [404, "NoSuchKey"] });
  assert.deepEqual(
    (await archive.list(target, call)).unreadable.map(({ id }) => id),
    ["one"],
  );
  await assert.rejects(archive.prune(target, call), /the chunks of backup one are unknown/);
  change("backups/one", {});
  await assertContent("one", "a b");
});

test("a trial write shows a wrong encryption, and leaves nothing", async (context) => {
  const { bucket } = await aScene(context);
  const before = [...bucket.objects.keys()];
  bucket.refuse = ({ headers }) =>
    headers["x-amz-server-side-encryption"] === "aws:kms" ? [400, "KMS.NotFoundException"] : undefined;
  await archive.tryWriting(targetIn(bucket, { sse: "AES256" }), call);
  await assert.rejects(archive.tryWriting(targetIn(bucket, { sse: "aws:kms" }), call), { hint: /KMS key exists/ });
  assert.deepEqual([...bucket.objects.keys()], before);
});
