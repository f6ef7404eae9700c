import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { writeDataTime } from "#wire/data-time.ts";
import {
  type FollowOptions,
  followStates,
  readSilenceLimitMs,
  type ReadStates,
  SilenceError,
} from "./follow-states.ts";

type Server = (call: Parameters<ReadStates<string>>[0], clock: ManualClock) => AsyncIterable<string>;

const never = new Promise<never>(() => {});
const frozen: Server = () => ({ [Symbol.asyncIterator]: () => ({ next: () => never }) });
const ended: Server = async function* () {};

function failing(code: ErrorCode): Server {
  return () => ({ [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(new BlixardError(code, code)) }) });
}

/** It gives the state, and then has no news. */
function quiet(state: string): Server {
  return async function* () {
    yield state;
    await never;
  };
}

const withoutQuorum: Server = async function* ({ onHeader }) {
  const header = new Headers();
  writeDataTime(header, 0);
  onHeader?.(header);
  yield "old";
};

/** Begins at noon. The test changes `server` to say what new calls meet. */
function follow(first: Server, options: Partial<FollowOptions> = {}) {
  const clock = createManualClock(Date.parse("2026-01-01T12:00:00Z"));
  const scene = {
    clock,
    server: first,
    states: [] as string[],
    calls: [] as AbortSignal[],
    failures: 0,
    end: undefined as unknown,
  };
  const read: ReadStates<string> = (call) => {
    scene.calls.push(call.signal);
    return scene.server(call, clock);
  };
  async function run(): Promise<string> {
    const states = followStates(read, {
      clock,
      signal: undefined,
      timeoutMs: Infinity,
      silenceLimitMs: readSilenceLimitMs({}),
      question: "web is running",
      hint: "Look later.",
      onFailure: () => scene.failures++,
      ...options,
    });
    for await (const state of states) {
      scene.states.push(state);
      if (state === "running") return "done";
    }
    return "timed out";
  }
  const note = (end: unknown): unknown => (scene.end = end);
  run().then(note, note);
  return scene;
}

const silences = {
  "is gone": failing("NODE_UNREACHABLE"),
  "is frozen": frozen,
  "has no leader": failing("NOT_LEADER"),
  "has only old data": withoutQuorum,
  "ends every stream without a state": ended,
};

for (const [trouble, server] of Object.entries(silences)) {
  test(`a wait goes on if the server ${trouble} for 45 s, as often as that happens`, async () => {
    const scene = follow(quiet("pending"));
    for (const state of ["pending", "starting", "running"]) {
      scene.server = server;
      await scene.clock.advance(45_000);
      scene.server = quiet(state);
      await scene.clock.advance(11_000);
    }
    assert.equal(scene.end, "done");
    assert.ok(scene.failures >= 3, "it has asked for another server");
    assert.ok(scene.calls.every(({ aborted }) => aborted) && scene.clock.pending === 0, "nothing is left open");
  });

  test(`a wait ends after a minute if the server ${trouble}, and says when it answered last`, async () => {
    const scene = follow(quiet("pending"));
    await scene.clock.advance(35_000);
    scene.server = server;
    await scene.clock.advance(54_000);
    assert.equal(typeof scene.end, "undefined", "it still waits");
    await scene.clock.advance(12_000);
    assert.ok(scene.end instanceof SilenceError);
    assert.match(
      scene.end.message,
      /since 2026-01-01T12:00:30Z \(1m\S* ago\), so it is unknown whether web is running/,
    );
    assert.deepEqual(new Set(scene.states), new Set(["pending"]));
  });

  test(`a timeout does not present the last state as the present one if the server ${trouble}`, async () => {
    const scene = follow(quiet("pending"), { timeoutMs: 5_000 });
    scene.server = server;
    await scene.clock.advance(15_000);
    assert.ok(scene.end instanceof SilenceError);
    assert.match(scene.end.message, /since 2026-01-01T12:00:00Z/);
  });
}

test("work may take hours without news while the server answers", async () => {
  const scene = follow(quiet("pending"));
  await scene.clock.advance(2 * 3_600_000);
  assert.deepEqual([scene.end, scene.failures], [undefined, 0]);
  assert.equal(scene.calls.filter(({ aborted }) => !aborted).length, 1);
});

test("at the timeout, the wait asks for the present state", async () => {
  const scene = follow(quiet("pending"), { timeoutMs: 5_000 });
  scene.server = quiet("starting");
  await scene.clock.advance(5_000);
  assert.deepEqual([scene.end, scene.states], ["timed out", ["pending", "starting"]]);
});

test("a timeout ends a stream that always has news", async () => {
  const busy: Server = async function* ({ signal }, clock) {
    for (;;) {
      yield "copying";
      await clock.delay(700, signal);
    }
  };
  const scene = follow(busy, { timeoutMs: 5_000 });
  await scene.clock.advance(5_000);
  assert.equal(scene.end, "timed out");
});

for (const code of ["VM_NOT_FOUND", "PERMISSION_DENIED", "UNAUTHENTICATED", "CERTIFICATE_INVALID"] as const) {
  test(`${code} ends a wait at once`, async () => {
    const scene = follow(failing(code));
    await scene.clock.advance(0);
    assert.ok(scene.end instanceof BlixardError);
    assert.deepEqual([scene.end.code, scene.calls.length], [code, 1]);
  });
}

test("Ctrl-C ends a wait at once, whatever the server does", async () => {
  for (const server of [quiet("pending"), ...Object.values(silences)]) {
    const ctrlC = new AbortController();
    const scene = follow(server, { signal: ctrlC.signal });
    await scene.clock.advance(1_100);
    ctrlC.abort("interrupted");
    await scene.clock.advance(0);
    assert.deepEqual([scene.end, scene.clock.pending], ["interrupted", 0]);
  }
});

test("users can set another limit of silence, and a wrong one is refused", () => {
  assert.equal(readSilenceLimitMs({ BLIXARD_SILENCE_LIMIT: "5m" }), 300_000);
  for (const text of ["", "60", "soon", "10ms"])
    assert.throws(() => readSilenceLimitMs({ BLIXARD_SILENCE_LIMIT: text }), { code: "USAGE" });
});
