import assert from "node:assert/strict";
import { test } from "node:test";
import { parseNotice } from "./guest-notices.ts";

test("a program that the guest starts again has failed, unless it has ended with 0", () => {
  const failureOf = (line: string) => parseNotice(line, 2 ** 28)?.failure;
  assert.equal(failureOf("blixard: restart worker 256"), "worker ended with exit code 1");
  assert.equal(failureOf("blixard: restart worker 9"), "worker was killed by SIGKILL");
  assert.equal(parseNotice("blixard: restart worker 0", 2 ** 28), undefined);
  assert.deepEqual(parseNotice("blixard: early-end worker", 2 ** 28), {
    message: "Program worker ended with exit code 0 soon after its start, so it starts again after a pause.",
  });
  assert.equal(failureOf("Out of memory: Killed process 7 (sort) total-vm:1kB"), undefined);
});

test("a root disk whose file system cannot grow is a warning with the guest's reason", () => {
  assert.deepEqual(parseNotice("blixard: root-not-grown it has errors, which e2fsck must repair", 2 ** 28), {
    message: "The file system of the root disk cannot grow: it has errors, which e2fsck must repair.",
  });
});
