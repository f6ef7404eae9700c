import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { bytesOfName, nameOfBytes } from "./file-names.ts";

test("a name keeps its bytes, and one in UTF-8 is its text", () => {
  fc.assert(
    fc.property(fc.uint8Array(), fc.string({ unit: "binary" }), (bytes, text) => {
      assert.deepEqual(bytesOfName(nameOfBytes(bytes)), Buffer.from(bytes));
      assert.equal(nameOfBytes(Buffer.from(text)), text);
      assert.deepEqual(bytesOfName(`${text}/${nameOfBytes(bytes)}`), Buffer.concat([Buffer.from(`${text}/`), bytes]));
    }),
  );
});
