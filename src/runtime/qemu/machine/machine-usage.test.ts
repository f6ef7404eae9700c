import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTapBytes } from "./machine-usage.ts";

const INTERFACES = `Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
 xtap1:      11       1    0    0    0     0          0         0       22       2    0    0    0     0       0          0
  tap1:123456789     30    0    0    0     0          0         0     4000      40    0    0    0     0       0          0
`;

test("a guest has sent the bytes that its own tap has received, and the other way round", () => {
  assert.deepEqual(parseTapBytes(INTERFACES, "tap1"), { sentBytes: 123_456_789, receivedBytes: 4000 });
  assert.equal(parseTapBytes(INTERFACES, "tap2"), undefined);
});
