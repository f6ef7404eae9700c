/** The code blocks of documents that need no node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { documents, follow, needsNode, testDocuments } from "./follow-documents.ts";

testDocuments(documents.filter((document) => !needsNode(document)));

test("a block without a known word after its fence is refused", async () => {
  for (const info of ["", "sh", "bash", "toml", "js"]) {
    await assert.rejects(follow({ line: 1, info, text: "" }, undefined), /unknown/);
  }
});
