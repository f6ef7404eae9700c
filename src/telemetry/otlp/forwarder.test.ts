import assert from "node:assert/strict";
import { test } from "node:test";
import { aGuestSpan, tracesRequest } from "#test/support/guest-requests.ts";
import type { EncodedRequest } from "./encode/encoded-request.ts";
import { createForwarder } from "./forwarder.ts";

/** Its destination answers only after `open`. */
function prepare(targetBytes = 1_000_000) {
  const gate = Promise.withResolvers<"delivered">();
  const sent: EncodedRequest[] = [];
  const lost: string[] = [];
  const forwarder = createForwarder({
    signal: "traces",
    sender: {
      deliver(request) {
        sent.push(request);
        return gate.promise;
      },
      abandon: (items, errorType) => void lost.push(`${items} ${errorType}`),
    },
    requestLimits: { targetBytes, maximumBytes: targetBytes },
    maximumQueuedBytes: 300_000,
  });
  const open = (): Promise<void> => {
    gate.resolve("delivered");
    return forwarder.flush();
  };
  return { forwarder, sent, lost, open };
}

test("when the destination is slow, the VM that sends most loses its data, and delays no other", async () => {
  const { forwarder, sent, lost, open } = prepare();
  const send = (owner: string, items: number) => forwarder.enqueue({ bytes: Buffer.alloc(10_000), items, owner });
  for (let count = 0; count < 3; count++) send("quiet", 1);
  for (let count = 0; count < 100; count++) send("noisy", 7);
  send("late", 1);
  await open();
  assert.deepEqual(new Set(lost), new Set(["7 queue_full"]));
  assert.equal(sent.length + lost.length, 104);
  assert.equal(sent.slice(0, 7).filter(({ owner }) => owner !== "noisy").length, 4);
});

test("a request is divided for a destination that takes only small ones", async () => {
  const { forwarder, sent, lost, open } = prepare(4_000);
  const spans = Array.from({ length: 200 }, () => aGuestSpan());
  const bytes = tracesRequest([...spans, aGuestSpan({ name: "x".repeat(5_000) })]);
  forwarder.enqueue({ bytes, items: 201, owner: "web" });
  await open();
  assert.ok(sent.every((request) => request.bytes.length <= 4_000));
  assert.deepEqual([sent.reduce((sum, { items }) => sum + items, 0), lost], [200, ["1 too_large"]]);
});
