import assert from "node:assert/strict";
import { test } from "node:test";
import { type NbdReader, readNbdClient, readNbdServer } from "./nbd-stream.ts";

const hex = (...parts: readonly string[]): Buffer => Buffer.from(parts.join("").replaceAll(" ", ""), "hex");
const OPTION = "49484156454f5054";

const client = hex(
  "00000003",
  `${OPTION} 00000008 00000000`,
  `${OPTION} 00000007 00000006 0000000000ff`,
  // A write of four bytes that look like a request, a flush, and the end.
  "25609513 0000 0001 0000000000000001 0000000000000000 00000004 25609513",
  "25609513 0000 0003 0000000000000002 0000000000000000 00000000",
  "25609513 0000 0002 0000000000000003 0000000000000000 00000000",
);
const greeting = hex("4e42444d41474943", OPTION, "0003", "0003e889045565a9 00000007 00000001 00000000");
const reply = hex("67446698 00000000 0000000000000001");
const chunks = hex(
  "668e33ef 0000 0001 0000000000000002 00000003 aabbcc",
  "668e33ef 0001 0000 0000000000000002 00000000",
  "6e8a278c 0001 0000 0000000000000003 0000000000000000 0000000000000000",
);
const refusals = [hex("67446698 0000001c 0000000000000001"), hex("668e33ef 0001 8001 0000000000000001 00000006")];

/** The stream in two parts, split at each position. */
function readInParts(create: () => NbdReader, stream: Buffer): readonly (readonly string[])[] {
  return Array.from({ length: stream.length + 1 }, (_, position) => {
    const read = create();
    return [...read(stream.subarray(0, position)), ...read(stream.subarray(position))].map(({ kind }) => kind);
  });
}

test("requests and replies are counted, however the stream is split", () => {
  for (const messages of readInParts(readNbdClient, client)) {
    assert.deepEqual(messages, ["handshake", "handshake", "request", "request", "handshake"]);
  }
  for (const messages of readInParts(readNbdServer, Buffer.concat([greeting, reply, chunks, reply]))) {
    assert.deepEqual(messages, ["established", "reply", "partial_reply", "reply", "reply", "reply"]);
  }
});

test("a refused write is noticed before its whole header has been passed on", () => {
  for (const refusal of refusals) {
    for (const messages of readInParts(readNbdServer, Buffer.concat([greeting, reply, refusal]))) {
      assert.equal(messages.at(-1), "refusal");
    }
  }
});

test("a stream of another protocol is refused", () => {
  assert.throws(() => readNbdServer()(Buffer.from("HTTP/1.1 400 Bad Request, as an example")), RangeError);
});
