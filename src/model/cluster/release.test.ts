import assert from "node:assert/strict";
import { test } from "node:test";
import { canWorkTogether, checkRelease } from "./release.ts";
import { OLDEST_RELEASE } from "./rolling-upgrade.ts";

test("a release works only with the previous and the next one", () => {
  const cases: readonly [string, string, boolean][] = [
    ["0.3.0", "0.3.9", true],
    ["0.3.9", "0.4.0", true],
    ["0.3.0", "0.5.0", false],
    ["0.9.2", "1.0.0", true],
    ["0.9.2", "1.1.0", false],
    ["1.9.0", "3.0.0", false],
    ["0.4.0-rc.1", "0.3.0", true],
    ["unknown", "0.3.0", false],
    ["unknown", "unknown", true],
  ];
  for (const [left, right, expected] of cases) {
    assert.equal(canWorkTogether(left, right), expected, `${left} and ${right}`);
    assert.equal(canWorkTogether(right, left), expected, `${right} and ${left}`);
  }
});

test("the error for an incompatible node names the other release, and what to do", () => {
  const others = [
    { id: "node-1", version: "1.1.0" },
    { id: "node-2", version: "1.2.0" },
  ];
  checkRelease({ id: "node-3", version: "1.2.0" }, others);
  checkRelease({ id: "node-1", version: "1.3.0" }, others);
  assert.throws(() => checkRelease({ id: "node-3", version: "1.3.0" }, others), {
    code: "VERSION_UNSUPPORTED",
    message: /node-3 has version 1.3.0, and node node-1 has 1.1.0/,
    hint: /one release at a time/,
  });
});

test("a node of 0.1.0 is refused by name, whether it registers or is in the cluster already", () => {
  const old = { id: "node-1", version: "0.1.0" };
  const current = { id: "node-2", version: OLDEST_RELEASE };
  const refusal = {
    code: "VERSION_UNSUPPORTED",
    message: /node-1 has version 0.1.0/,
    hint: /install .* on node node-1/,
  };
  assert.throws(() => checkRelease(old, []), refusal);
  assert.throws(() => checkRelease(old, [current]), refusal);
  assert.throws(() => checkRelease(current, [old]), refusal);
  checkRelease({ ...current, id: old.id }, [old]);
});
