import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { collectPart, type Part, problemLines } from "./parts.ts";

const limits = { clock: createSystemClock({ keepsAlive: true }), timeoutMs: 60_000, maximumBytes: 10 };
const collect = (file: string, read: Part["read"], timeoutMs = limits.timeoutMs) =>
  collectPart({ file, description: "", read }, { ...limits, timeoutMs }, new AbortController().signal);

test("a part that has no end is cut after the last whole piece that fits", async () => {
  const { content, problem } = await collect("endless", async function* () {
    for (;;) yield "line\n";
  });
  assert.deepEqual([content.toString(), problem], ["line\nline\n", "it has more than 10 B."]);
});

test("a part that hangs keeps what it has read, even if it ignores its signal", async () => {
  async function* read(): AsyncGenerator<string> {
    yield "first\n";
    await Promise.withResolvers().promise;
  }
  const { content, problem } = await collect("stuck", read, 20);
  assert.deepEqual([content.toString(), problem], ["first\n", "it took more than 20ms."]);
});

test("parts that fail for the same reason are listed together", async () => {
  const error = new BlixardError("NODE_UNREACHABLE", "the node is down", { hint: "Start it." });
  const parts = [
    await collect("a", () => Promise.reject(error)),
    await collect("b", () => Promise.resolve("whole")),
    await collect("c", async function* () {
      yield "half";
      throw error;
    }),
  ];
  assert.deepEqual(problemLines(parts), ["a (missing), c (incomplete)", "  the node is down. Start it."]);
});
