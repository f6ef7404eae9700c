// Stored records, calls between nodes and the API stay compatible with those of every release. `buf.yaml` has the rules.
import assert from "node:assert/strict";
import { cpSync, mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { fixtureFiles, listKeptVersions } from "#test/fixtures/fixture.ts";
import { tryCommand } from "../scripts/setup/run-command.mjs";

const repositoryDir = join(import.meta.dirname, "..");
const buf = fileURLToPath(import.meta.resolve("@bufbuild/buf/bin/buf"));
const EXIT_CODE_OF_FINDINGS = 100;

interface Finding {
  readonly type: string;
  readonly message: string;
}

for (const version of listKeptVersions()) {
  test(`no change to proto/ breaks the messages of ${version}`, async () => {
    assert.deepEqual(await findBreakingChanges(repositoryDir, version), []);
  });
}

test("breaking changes of stored records, of calls between nodes and of the API are found", async () => {
  using copy = mkdtempDisposableSync(join(tmpdir(), "blixard-proto-"));
  for (const name of ["buf.yaml", "proto"]) {
    cpSync(join(repositoryDir, name), join(copy.path, name), { recursive: true });
  }
  const changes = [
    ["store/v1/snapshot.proto", "bytes sha256 = 2", "bytes sha256 = 200", "FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED"],
    ["store/v1/snapshot.proto", "uint32 store_format", "string store_format", "FIELD_WIRE_JSON_COMPATIBLE_TYPE"],
    ["store/v1/snapshot.proto", "message SnapshotPart ", "message Renamed ", "PACKAGE_MESSAGE_NO_DELETE"],
    ["store/v1/records.proto", "optional uint32 update_count", "uint32 update_count", "FIELD_SAME_CARDINALITY"],
    ["node/v1/usage.proto", "rpc RankVms(", "rpc Renamed(", "RPC_NO_DELETE"],
    ["v1/project.proto", "service ProjectService ", "service Renamed ", "PACKAGE_SERVICE_NO_DELETE"],
    ["v1/node.proto", "reserved_vm_count = 47", 'reserved_vm_count = 47 [json_name = "other"]', "FIELD_SAME_JSON_NAME"],
  ] as const;
  for (const [name, before, after] of changes) {
    const file = join(copy.path, "proto", "blixard", name);
    writeFileSync(file, readFileSync(file, "utf8").replace(before, after));
  }
  const broken = (await findBreakingChanges(copy.path, "0.1.0")).map(({ type }) => type);
  assert.deepEqual(
    changes.filter(([, , , rule]) => !broken.includes(rule)),
    [],
  );
});

async function findBreakingChanges(folder: string, version: string): Promise<Finding[]> {
  const against = fixtureFiles(version).messages;
  const command = [process.execPath, buf, "breaking", "--against", against, "--error-format", "json"];
  const { code, stdout, stderr } = await tryCommand(command, { cwd: folder });
  const lines = stdout.split("\n").filter((line) => line !== "");
  assert.equal(code, lines.length === 0 ? 0 : EXIT_CODE_OF_FINDINGS, stderr);
  return lines.map((line) => JSON.parse(line) as Finding);
}
