import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { ServerList } from "./server-list.ts";

const gone = new BlixardError("NODE_UNREACHABLE", "gone");

test("a node uses the next server after a failure, and finally the first again", () => {
  const list = new ServerList(["a:1", "b:1", "c:1"]);
  for (const expected of ["b:1", "c:1", "a:1"]) {
    const watch = list.untilGivenUp(list.current);
    assert.equal(list.judge(list.current, gone), gone);
    assert.equal(watch.aborted, true);
    assert.equal(list.current, expected);
  }
  assert.equal(list.untilGivenUp("a:1").aborted, false);
});

test("a failed call to the only server leaves the other calls to it alone", () => {
  const list = new ServerList(["a:1"]);
  const watch = list.untilGivenUp("a:1");
  list.judge("a:1", gone);
  assert.deepEqual([list.current, watch.aborted], ["a:1", false]);
});

test("simultaneous failures change the server only once, and a refusal does not change it", () => {
  const list = new ServerList(["a:1", "b:1", "c:1"]);
  list.judge("a:1", gone);
  list.judge("a:1", gone);
  assert.equal(list.current, "b:1");
  list.judge("b:1", new BlixardError("LEASE_LOST", "register again"));
  assert.equal(list.current, "b:1");
});

test("a new list from the cluster replaces the old one, and an empty one is ignored", () => {
  const list = new ServerList(["a:1"]);
  const watch = list.untilGivenUp("a:1");
  list.update([]);
  assert.deepEqual(list.all, ["a:1"]);
  list.update(["b:1", "c:1"]);
  assert.equal(list.current, "b:1");
  assert.equal(watch.aborted, false, "a former server finishes its calls");
});
