/** Fuzzes the agent: whatever the node sends and wherever a session is cut, it stays alive and mixes nothing up. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { after, before, test } from "node:test";
import fc from "fast-check";
import * as frames from "#runtime/qemu/channel/frames.ts";
import { greetAgent, type NativeAgent, startNativeAgent } from "#test/support/native-agent.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { compileAgent, SANITIZER_FLAGS } from "./build.ts";

let agent: NativeAgent;

before(async () => {
  agent = await startNativeAgent({ program: await compileAgent(SANITIZER_FLAGS) });
  agent.stream.resume();
});

after(() => agent[Symbol.asyncDispose]());

/** Sends the bytes, and then checks that the agent begins a new session and answers in it. */
async function sendAndGreet(bytes: Buffer): Promise<void> {
  agent.stream.write(bytes);
  const view = new Duplex({ read() {}, write: (data: Buffer, _, done) => void agent.stream.write(data, done) });
  const pass = (data: Buffer): void => void view.push(data);
  const died = Promise.withResolvers<never>();
  const fail = (): void => died.reject(new Error("the agent has ended"));
  agent.stream.on("data", pass).once("close", fail);
  const answer = greetAgent(view).then(({ session }) => session.open({ kind: "request", words: ["status"] }).result);
  assert.equal((await Promise.race([answer, died.promise])).length, 3);
  agent.stream.off("data", pass).off("close", fail);
  view.destroy();
}

function sessionOf(list: readonly frames.Frame[], random = randomBytes(16)): Buffer {
  const id = frames.sessionIdOf(random);
  const encoded = list.map((frame, index) => frames.encodeFrame(frame, frames.firstTrailerOf(id) + index));
  return Buffer.concat([Buffer.from(frames.helloLine(id)), ...encoded]);
}

// No word leaves the agent's directory or names a program that does harm.
const word = fc.oneof(
  fc.constantFrom("", "0", "1", "2", "-1", "-", "65535", "4096", "9".repeat(18), "9".repeat(19), ":", "a:", "=", "A=b"),
  fc.constantFrom(
    "cat",
    "true",
    "yes",
    "outside",
    "file",
    "dir/file",
    "dir//",
    ".",
    "x".repeat(255),
    "y/".repeat(3000),
  ),
);
const request = fc.oneof(
  fc.tuple(
    fc
      .constantFrom(
        ...["status", "step-clock", "await-ready", "await-event", "plan", "programs", "restart"],
        ...["accept", "hook", "power-off", "run", "file", "probe", "figures"],
        ...["measure-disks", "freeze-file-systems", "freeze", "thaw", "renew", "unknown"],
      )
      .map((name) => [name]),
    fc.array(word, { maxLength: 12 }),
  ),
  fc.tuple(
    fc.constantFrom("0", "80").map((columns) => ["run", "", "", "", columns, "24", "1", "A=b"]),
    fc.array(word, { minLength: 1, maxLength: 2 }),
  ),
  fc.tuple(
    fc.constantFrom("read", "write", "stat", "list", "mkdir", "link").map((operation) => ["file", operation, ""]),
    fc.array(word, { minLength: 2, maxLength: 4 }),
  ),
);
const [stream, lane] = [fc.integer({ min: 0, max: 6 }), fc.constantFrom(0, 0, 0, 1, 2, 3, 0xffff)];
const frame: fc.Arbitrary<frames.Frame> = fc.oneof(
  fc.record({
    type: fc.constant("open"),
    stream,
    lane,
    payload: request.map((words) => frames.encodeWords(words.flat())),
  }),
  fc.record({
    type: fc.constantFrom(...frames.frameTypes),
    stream,
    lane,
    payload: fc.oneof(
      fc.constantFrom(0, 1, 2, 9, 64, 65, 2 ** 17, 2 ** 32 - 1).map(frames.encodeNumber),
      fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes)),
      fc.constantFrom(2 ** 15, 2 ** 17, 2 ** 17 + 1).map((size) => Buffer.alloc(size)),
    ),
  }),
);

test("the agent survives any frames, cut at any byte and followed by garbage", async () => {
  const input = fc.tuple(fc.array(frame, { maxLength: 12 }), fc.nat(40), fc.uint8Array({ maxLength: 30 }));
  await fc.assert(
    fc.asyncProperty(input, async ([list, missing, garbage]) => {
      const bytes = sessionOf(list);
      await sendAndGreet(Buffer.concat([bytes.subarray(0, bytes.length - missing), garbage]));
    }),
  );
});

test("the agent answers a hello that follows a frame without its last byte, in any session", async () => {
  const status = { type: "open", stream: 1, lane: 0, payload: frames.encodeWords(["status"]) } as const;
  for (let byte = 0; byte < 256; byte++)
    await sendAndGreet(sessionOf([status], Buffer.alloc(16, byte)).subarray(0, -1));
});

test("the agent survives a node that opens streams without end, and reads no answer", async () => {
  const many = (name: string, count: number): frames.Frame[] =>
    Array.from({ length: count }, (_, index) => ({
      type: "open",
      stream: index + 1,
      lane: 0,
      payload: frames.encodeWords([name]),
    }));
  agent.stream.pause();
  const bytes = Buffer.concat([sessionOf(many("accept", 300)), sessionOf(many("status", 50_000))]);
  await new Promise((resolve) => agent.stream.write(bytes, resolve));
  agent.stream.resume();
  await sendAndGreet(Buffer.alloc(0));
});

test("a command never gets a byte of a frame that was cut, or of the next session", async () => {
  let run = 0;
  await fc.assert(
    fc.asyncProperty(fc.integer({ min: 1, max: 115 }), async (missing) => {
      const path = join(agent.directory, `input-${++run}`);
      // It leaves the command's process group, so it records its input to the end.
      const script = `exec 3<&0; setsid sh -c 'cat <&3 >${path}.part; mv ${path}.part ${path}' & wait`;
      const data = (text: string): frames.Frame => ({ type: "data", stream: 1, lane: 0, payload: Buffer.from(text) });
      const payload = frames.encodeWords(["run", "", "", "", "0", "0", "0", "sh", "-c", script]);
      const bytes = sessionOf([{ type: "open", stream: 1, lane: 0, payload }, data("whole"), data("x".repeat(100))]);
      agent.stream.write(bytes.subarray(0, -missing));
      const read = (name: string): Promise<string | undefined> => readFile(name, "utf8").catch(() => undefined);
      await waitFor("the first frame", async () => (await read(`${path}.part`)) === "whole");
      await sendAndGreet(Buffer.alloc(0));
      assert.equal(await waitFor("the end of its input", () => read(path)), "whole");
    }),
    { numRuns: 20 },
  );
});
