/** The code blocks that need no node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { documents, follow, needsNode, readSnippets, testDocuments } from "./follow-documents.ts";

testDocuments(documents.filter((document) => !needsNode(document)));

for (const document of documents.filter(needsNode)) {
  test(`the files in ${document} are valid`, async () => {
    for (const snippet of readSnippets(document)) await follow(snippet, undefined);
  });
}

test("a block without a known word after its fence is refused", async () => {
  for (const info of ["", "sh", "bash", "toml", "js"]) {
    await assert.rejects(follow({ line: 1, info, text: "" }, undefined), /unknown/);
  }
});
