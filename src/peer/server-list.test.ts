import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createServerList } from "./server-list.ts";

function aList(...servers: string[]) {
  const news: (readonly string[])[] = [];
  const givenUp: string[] = [];
  const list = createServerList({
    servers,
    onChanged: (all) => news.push(all),
    onGivenUp: (server) => givenUp.push(server),
  });
  return { list, news, givenUp };
}

const gone = new BlixardError("NODE_UNREACHABLE", "gone");

test("a node uses the next server after a failure, and finally the first again", () => {
  const { list, givenUp } = aList("a:1", "b:1", "c:1");
  for (const expected of ["b:1", "c:1", "a:1"]) {
    assert.equal(list.judge(list.current, gone), gone);
    assert.equal(list.current, expected);
  }
  assert.deepEqual(givenUp, ["a:1", "b:1", "c:1"]);
});

test("a failed call to the only server leaves the other calls to it alone", () => {
  const { list, givenUp } = aList("a:1");
  list.judge("a:1", gone);
  assert.equal(list.current, "a:1");
  assert.deepEqual(givenUp, []);
});

test("simultaneous failures change the server only once, and a refusal does not change it", () => {
  const { list } = aList("a:1", "b:1", "c:1");
  list.judge("a:1", gone);
  list.judge("a:1", gone);
  assert.equal(list.current, "b:1");
  list.judge("b:1", new BlixardError("LEASE_LOST", "register again"));
  assert.equal(list.current, "b:1");
});

test("a new list from the cluster replaces the old one, and an empty one is ignored", () => {
  const { list, news } = aList("a:1");
  list.update([]);
  list.update(["a:1"]);
  assert.deepEqual(news, []);
  list.update(["b:1", "c:1"]);
  assert.equal(list.current, "b:1");
  assert.deepEqual(news, [["b:1", "c:1"]]);
});
