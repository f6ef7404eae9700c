import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { DeclarationSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { toBlixardError } from "#base/errors.ts";
import { inOrderOfUse } from "./plan-objects.ts";
import type { DeclaredObject } from "./steps.ts";

/** No kind can refer to its own kind yet, so the references are given here. */
function order(uses: Readonly<Record<string, readonly string[]>>) {
  const declaration = create(DeclarationSchema);
  const targets = Object.keys(uses).map((name, index) => ({
    kind: "volume",
    project: "default",
    name,
    index,
    declaration,
  }));
  const problems: string[] = [];
  function attempt<T>(index: number | undefined, work: () => readonly T[]): readonly T[] {
    try {
      return work();
    } catch (error) {
      problems.push(`${index}: ${toBlixardError(error).message}`);
      return [];
    }
  }
  const usedBy = ({ name }: DeclaredObject) =>
    (uses[name] ?? []).map((used) => ({ path: `volume/default/${used}`, field: "spec.from" }));
  return { names: inOrderOfUse(targets, attempt, usedBy).map(({ name }) => name), problems };
}

test("objects are created after what they use, in whatever order the file has them", () => {
  assert.deepEqual(order({ a: ["c", "elsewhere"], b: [], c: ["b"] }), { names: ["b", "c", "a"], problems: [] });
});

test("references in a circle are a problem that shows the circle", () => {
  assert.deepEqual(order({ a: ["b"], b: ["c"], c: ["b"] }).problems, [
    "2: spec.from: the references form a circle: volume b → volume c → volume b",
  ]);
});
