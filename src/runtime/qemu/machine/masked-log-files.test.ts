import assert from "node:assert/strict";
import { mkdir, mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { writeVmDescription } from "#disks/qemu/vm-description.ts";
import { outputOf, parseFrames } from "#model/log/log-frames.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { createMemoryLogFiles } from "../../log-files.ts";
import { vmDirectoryOf } from "../host/vm-directory.ts";
import { withMaskedReads } from "./masked-log-files.ts";

test("credentials that a guardian has written are hidden from every reader, wherever a read begins", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-log-"));
  const vmId = "0b0e7c2e-5a51-4c7d-9d53-6f1f4a2b8c90";
  const { root, description } = vmDirectoryOf(folder.path, vmId);
  await mkdir(root);
  const spec = parseVmSpec({ image: "app", environment: ["DB_PASSWORD=postgres", "API_TOKEN=tulip-Tree7"] });
  await writeVmDescription(description, { project: "default", vmName: "web", imageDigest: "", spec });
  const stored = createMemoryLogFiles({ now: () => 1 });
  stored.write(vmId, "postgres://postgres:postgres@db refused tulip-Tree7\n");
  const files = withMaskedReads(stored, folder.path);
  const shown = "postgres://postgres:********@db refused ***********\n";

  const [{ name, sizeBytes } = assert.fail()] = await files.list(vmId);
  const bytes = await Promise.all(Array.from({ length: sizeBytes }, (_, at) => files.read(vmId, name, at, 1)));
  assert.equal(String(outputOf(parseFrames(Buffer.concat(bytes)))), shown);
  for await (const { data } of files.follow(vmId, 0, new AbortController().signal)) {
    assert.equal(String(outputOf(parseFrames(Buffer.from(data)))), shown);
    break;
  }
});
