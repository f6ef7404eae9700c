import assert from "node:assert/strict";
import { test } from "node:test";
import { imageTools } from "#test/support/image-files.ts";
import { jailConverter } from "./jail-converter.ts";

test("umoci gets memory for the files of its image, whatever address space Go reserves and however many cores there are", () => {
  const limitFor = (fileCount: number): number => {
    const jailed = jailConverter("umoci", { tools: imageTools.tools, user: undefined }, { fileCount });
    assert.equal(jailed.environment?.["GOMAXPROCS"], "2");
    assert.doesNotMatch(JSON.stringify(jailed), /--as=/);
    return Number(/--data=(\d+)/.exec(JSON.stringify(jailed))?.[1]);
  };
  assert.equal(limitFor(0), 2 ** 30);
  assert.ok(limitFor(2_000_000) > 4 * 2 ** 30);
});
