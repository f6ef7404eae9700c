/** A copy is filled with the real QEMU, relay and qemu-nbd, while a client writes like a guest. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { signalProcess } from "#process/kill-ladder.ts";
import { createCopyScene } from "#test/support/copy-scene.ts";
import { never } from "#test/support/qemu-scene.ts";

test("a copy that hangs while it is filled holds no write up, and gets them all when it works again", async () => {
  await using scene = await createCopyScene(2 ** 24);
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  await second.keep(2);
  const comparing = Promise.withResolvers<void>();
  first.onCommand = (command) => void (command === "block-export-add" && comparing.resolve());
  const filling = first.mirror.begin(second.route, {}, never);
  await comparing.promise;
  const server = (await second.helperProcess()) ?? assert.fail("the copy has no server");
  signalProcess(server, "SIGSTOP");
  // The first write of a block is still on its way when the second one succeeds.
  for (let count = 0; count < 64; count++) await guest.write((count % 32) * 2 ** 18, randomBytes(4096));
  signalProcess(server, "SIGCONT");
  await filling;
  assert.deepEqual(await first.mirror.scrub({ isUrgent: true }, never), []);
});
