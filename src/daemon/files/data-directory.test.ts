import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { ensureDataDirectory, ensureNodeIdentity } from "./data-directory.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { createAuthority, issueNodeCertificate } from "#trust/certificates.ts";
import { trustFilesIn, writeTrustMaterial } from "#trust/trust-material.ts";
import { readCertificateRequest } from "#trust/x509.ts";
import { generateNodeId } from "./node-id.ts";

let parent: string;
before(async () => {
  parent = await mkdtemp(join(tmpdir(), "blixard-data-"));
});
after(async () => {
  await rm(parent, { recursive: true, force: true });
});

const codeOf = (code: string) => (error: unknown) =>
  error instanceof BlixardError && error.code === code && error.hint !== undefined;

test("a missing data directory is created, and others cannot list it", async () => {
  const directory = join(parent, "deep", "data");
  await ensureDataDirectory(directory);
  assert.equal((await stat(directory)).mode & 0o777, 0o711);
});

test("a path to a file is refused with a hint", async () => {
  const file = join(parent, "file");
  await writeFile(file, "");
  await assert.rejects(ensureDataDirectory(file), codeOf("DATA_DIRECTORY_UNUSABLE"));
});

test("a place where no directory can be created is refused at once", async () => {
  await assert.rejects(ensureDataDirectory("/proc/blixard/data"), codeOf("DATA_DIRECTORY_UNUSABLE"));
});

test("a node keeps its cluster for the life of its data directory", async () => {
  const directory = join(parent, "kept");
  await ensureDataDirectory(directory);
  const first = await ensureNodeIdentity(directory, "node-1");
  assert.deepEqual(await ensureNodeIdentity(directory, "node-1"), first);
});

test("a node without a configured ID keeps its ID when the host name changes", async () => {
  const directory = join(parent, "renamed");
  await ensureDataDirectory(directory);
  const named = await ensureNodeIdentity(directory, "the-host-of-old");
  assert.deepEqual(await ensureNodeIdentity(directory, undefined), named);
});

test("a node is named after its host, unless the name is common to many hosts", () => {
  assert.equal(generateNodeId("rack-4.example.org"), "rack-4.example.org");
  assert.equal(generateNodeId("-ra ck-"), "ra-ck");
  for (const name of ["", "localhost", "localhost.localdomain", "(none)"]) {
    assert.match(generateNodeId(name), /^node-[0-9a-f]{8}$/);
    assert.notEqual(generateNodeId(name), generateNodeId(name));
  }
});

test("the data directory of another node is refused, with that node's name", async () => {
  const directory = join(parent, "other");
  await ensureDataDirectory(directory);
  await ensureNodeIdentity(directory, "node-1");
  await assert.rejects(ensureNodeIdentity(directory, "node-2"), (error: Error) =>
    /belongs to node "node-1"/.test(error.message),
  );
});

test("a damaged identity file is reported and not changed", async () => {
  const directory = join(parent, "damaged");
  await ensureDataDirectory(directory);
  for (const text of ["", "{", "[]", '{"schemaVersion":1,"nodeId":"n","clusterId":"x"}']) {
    await writeFile(join(directory, "node.json"), text);
    await assert.rejects(ensureNodeIdentity(directory, "node-1"), codeOf("DATA_DIRECTORY_CORRUPT"));
    assert.equal(await readFile(join(directory, "node.json"), "utf8"), text);
  }
});

test("the directory of a newer release is refused and not changed", async () => {
  const directory = join(parent, "newer");
  await ensureDataDirectory(directory);
  await writeFile(join(directory, "node.json"), '{"schemaVersion":2}');
  await assert.rejects(ensureNodeIdentity(directory, "node-1"), codeOf("VERSION_UNSUPPORTED"));
  assert.equal(await readFile(join(directory, "node.json"), "utf8"), '{"schemaVersion":2}');
});

test("a lost identity is read from the node's certificate, and never replaced by a new one", async () => {
  const directory = join(parent, "lost");
  await ensureDataDirectory(directory);
  const clusterId = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";
  const common = { clusterId, nowMs: Date.now() };
  const authority = await createAuthority({ ...common, signs: "nodes" });
  const { certificatePem, privateKeyPem } = await requestCertificate(async (requestPem) => {
    const publicKey = await readCertificateRequest(requestPem);
    const subject = { nodeId: "node-7", addresses: [], name: "" };
    const issued = await issueNodeCertificate({ ...common, ...subject, authority, publicKey });
    return { certificatePem: issued, authoritiesPem: authority.certificatePem };
  });
  await mkdir(join(directory, "etcd"));
  await writeFile(join(directory, "etcd", "member.json"), "{}");
  await assert.rejects(ensureNodeIdentity(directory, undefined), codeOf("DATA_DIRECTORY_CORRUPT"));

  const authoritiesPem = authority.certificatePem;
  await writeTrustMaterial(trustFilesIn(join(directory, "trust"), "node"), {
    ...{ certificatePem, privateKeyPem, authoritiesPem },
  });
  const identity = { nodeId: "node-7", clusterId };
  assert.deepEqual(await ensureNodeIdentity(directory, undefined), identity);
  await writeFile(join(directory, "node.json"), "{");
  assert.deepEqual(await ensureNodeIdentity(directory, undefined), identity);
  await rm(join(directory, "trust"), { recursive: true });
  assert.deepEqual(await ensureNodeIdentity(directory, undefined), identity, "it was saved");
});
