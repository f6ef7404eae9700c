import assert from "node:assert/strict";
import { test } from "node:test";
import { hasSameContent } from "./same-content.ts";

test("an absent property equals only one that is undefined, whatever its name", () => {
  assert.equal(hasSameContent({}, { tier: undefined }), true);
  assert.equal(hasSameContent({}, { constructor: "a label" }), false);
});
