import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runInThisContext } from "node:vm";
import { fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { toDescriptorCode } from "./decode-descriptors.ts";

/** Makes prototypes comparable by their content. */
function withPrototypes(value: unknown): unknown {
  if (value instanceof Uint8Array) return [...value];
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(withPrototypes);
  const prototype: unknown = Object.getPrototypeOf(value);
  return {
    own: Object.entries(value).map(([key, each]) => [key, withPrototypes(each)]),
    inherited: prototype === Object.prototype ? undefined : withPrototypes(prototype),
  };
}

test("the bundle has the same descriptors as the source, with their defaults and options", () => {
  const patterns = ["src/gen/**/*_pb.ts", "node_modules/@bufbuild/protobuf/dist/esm/wkt/**/*_pb.js"];
  const paths = globSync(patterns.map((pattern) => join(import.meta.dirname, "..", pattern)));
  const descriptors = paths.flatMap((path) => /fileDesc\("(.+?)"/.exec(readFileSync(path, "utf8"))?.[1] ?? []);
  assert.ok(descriptors.length > 30, `only ${descriptors.length} descriptors`);
  for (const base64 of descriptors) {
    const expected = fromBinary(FileDescriptorProtoSchema, Buffer.from(base64, "base64"));
    const actual: unknown = runInThisContext(toDescriptorCode(base64));
    assert.deepEqual(withPrototypes(actual), withPrototypes(expected), expected.name);
  }
});
