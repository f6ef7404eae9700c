import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { Readable } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { create, type DescMethod, fromBinary, type Message, toBinary } from "@bufbuild/protobuf";
import { GuestService, type WriteFilesRequest } from "#gen/api/blixard/v1/guest_pb.ts";
import { checkMessages, digestOf, signMessages } from "./stream-proof.ts";

const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
const { exec, readFiles, writeFiles } = GuestService.method;

/** Each message is encoded before the next one is read, as by a transport. */
async function send(method: DescMethod, messages: AsyncGenerator<Message>): Promise<Message[]> {
  const signed = { [Symbol.asyncIterator]: () => signMessages(messages, method, privateKey) };
  return Array.fromAsync(signed, (message) => fromBinary(method.input, toBinary(method.input, message)));
}

function receive(method: DescMethod, messages: readonly Message[], ended: AbortSignal): Promise<Message[]> {
  const proof = { firstDigest: digestOf(method.input, messages[0] ?? assert.fail()), publicKey };
  return Array.fromAsync(checkMessages(Readable.from(messages), method, proof, () => new Error("not signed"), ended));
}

test("an upload arrives unchanged, also from a source that reuses its buffer", async ({ signal }) => {
  async function* pieces(): AsyncGenerator<Message> {
    const value = new Uint8Array(1);
    for (const byte of [1, 2, 3])
      yield create(writeFiles.input, { message: { case: "data", value: value.fill(byte) } });
  }
  const received = (await receive(writeFiles, await send(writeFiles, pieces()), signal)) as WriteFilesRequest[];
  assert.deepEqual(
    received.map(({ message }) => message.value),
    [1, 2, 3].map((byte) => Uint8Array.of(byte)),
  );
});

test("the input of a command does not end because an agent ends the stream", async () => {
  async function* input(): AsyncGenerator<Message> {
    yield create(exec.input, { message: { case: "start", value: { vm: "web" } } });
    yield create(exec.input, { message: { case: "stdin", value: Buffer.from("half a line") } });
  }
  const call = new AbortController();
  const received = receive(exec, await send(exec, input()), call.signal);
  assert.equal(await Promise.race([received, nextTurn("still open")]), "still open");
  call.abort();
  assert.equal((await received).length, 2);
});

test("a stream of which only the first message is signed is refused", async ({ signal }) => {
  const piece = create(writeFiles.input, { message: { case: "endOfFile", value: true } });
  const start = create(exec.input, { message: { case: "start", value: { vm: "web" } } });
  await assert.rejects(receive(writeFiles, [piece, piece], signal), /not signed/);
  await assert.rejects(receive(writeFiles, [piece], signal), /not signed/);
  await assert.rejects(receive(exec, [start], signal), /not signed/);
});

test("a request without a field for proofs has one message, which the signature of the call covers", async ({
  signal,
}) => {
  const request = create(readFiles.input, { vm: "web" });
  assert.deepEqual(await receive(readFiles, [request], signal), [request]);
  await assert.rejects(receive(readFiles, [request, request], signal), /not signed/);
});
