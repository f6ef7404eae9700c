import assert from "node:assert/strict";
import { duplexPair } from "node:stream";
import { test } from "node:test";
import { createTasks } from "#base/tasks.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { awaitCopy } from "./await-copy.ts";
import { serveCopySession } from "./copy-session.ts";

test("a node says why a copy has not begun after a minute, and goes on waiting for it", async () => {
  const clock = createManualClock();
  const warnings: string[] = [];
  const tasks = createTasks({ now: () => clock.now(), log: (_, message) => warnings.push(message) });
  let isReady = false;
  async function connect() {
    if (!isReady) throw new Error("connection refused");
    const [near, far] = duplexPair();
    serveCopySession(far, async () => ({ disks: [] })).catch(() => undefined);
    return near;
  }
  const route = { epoch: 2, nodeId: "node-2", host: "", connect };
  const waiting = awaitCopy(route, { vmId: "web", clock, tasks }, new AbortController().signal);

  await clock.advance(50_000);
  assert.equal(warnings.length + tasks.failing().length, 0);
  await clock.advance(20_000);
  assert.match(warnings.join("\n"), /^node-2 is not yet ready.*$/);
  assert.match(tasks.failing()[0]?.message ?? "", /connection refused/);

  isReady = true;
  await clock.advance(1_000);
  using _ = (await waiting).session;
  assert.deepEqual(tasks.failing(), []);
});
