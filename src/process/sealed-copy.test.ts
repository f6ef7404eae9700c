import assert from "node:assert/strict";
import { mkdtempDisposable, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { openSealedCopy } from "./sealed-copy.ts";

const tools = { path: process.env["PATH"] ?? "" };
const SIZE = 2 ** 30;

describe("a sealed copy", () => {
  it("has the content of the file, takes no memory for its holes, and refuses every change", async () => {
    await using dir = await mkdtempDisposable(join(tmpdir(), "blixard-sealed-"));
    await using original = await open(join(dir.path, "memory"), "w");
    await original.write("the end", SIZE - 7);
    await using copy = await openSealedCopy(join(dir.path, "memory"), tools);
    await using writable = await open(`/proc/self/fd/${copy.fd}`, "r+");
    await assert.rejects(writable.write("other", 0), { code: "EPERM" });
    await assert.rejects(writable.truncate(0), { code: "EPERM" });
    assert.equal(String((await copy.read(Buffer.alloc(7), 0, 7, SIZE - 7)).buffer), "the end");
    const { size, blocks } = await copy.stat();
    assert.equal(size, SIZE);
    assert.ok(blocks * 512 < SIZE / 100);
  });

  it("says why a file cannot be copied", async () => {
    await assert.rejects(openSealedCopy("/no/such/file", tools), { code: "TOOL_FAILED", message: /No such file/ });
  });
});
