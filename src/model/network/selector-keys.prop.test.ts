import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { selects } from "./plan-connection.ts";
import { keyOfSelector, keysOfLabels } from "./selector-keys.ts";

const [key, value] = [fc.constantFrom("app", "tier"), fc.constantFrom("", "web", "a=b")];
const term = fc.record({ key, value: fc.option(value, { nil: undefined }), negated: fc.boolean() });

test("an index finds every selector that matches, exactly once, and only in its own network", () => {
  fc.assert(
    fc.property(fc.array(term, { maxLength: 2 }), fc.dictionary(key, value), (selector, labels) => {
      const wanted = keyOfSelector("shop", selector);
      if (selects(selector, labels))
        assert.equal(keysOfLabels("shop", labels).filter((each) => each === wanted).length, 1);
      assert.ok(!keysOfLabels("other", labels).includes(wanted));
    }),
  );
});
