import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { createDiversions } from "./divert-output.ts";
import type { LendHub, SerialHub } from "./serial-hub.ts";

test("the lines of a program reach the other log wherever the blocks end, and all others stay", async () => {
  const printed =
    "boot\n\x1Crun-1 | one\n\x1Cweb | run-1 | two\n\x1Crun-12 | three\n\x1Crun-1 | \n\x1Crun-1 | four\n\x1Cru";
  for (const size of [1, 2, 3, 7, 1000]) {
    let diverted = Promise.resolve("");
    const hub: Partial<SerialHub> = {
      setCapacity() {},
      attachGuest(_id, { blocks }) {
        diverted = text(blocks);
        return { drained: diverted.then(() => undefined), tail: () => "", detach() {} };
      },
    };
    let users = 0;
    const lendHub: LendHub = async (_vm, lease) => {
      users++;
      lease.defer(() => void users--);
      return hub as SerialHub;
    };
    const diversions = createDiversions(lendHub, "instance");
    await diversions.set([{ program: "run-1", vmId: "job", logDir: "/logs" }]);
    const blocks = printed.match(new RegExp(`[^]{1,${size}}`, "g"))?.map((part) => Buffer.from(part)) ?? [];
    const rest = await text(diversions.filter(Readable.from(blocks)));
    const expected = ["boot\n\x1Cweb | run-1 | two\n\x1Crun-12 | three\n\x1Cru", "one\n\nfour\n", 0];
    assert.deepEqual([rest, await diverted, users], expected, `in blocks of ${size}`);
  }
});
