import assert from "node:assert/strict";
import { test } from "node:test";
import { noticeOf, parseEvent } from "../../guest/guest-events.ts";
import { parseEarlierNotice } from "./guest-notices.ts";

const noticeOfWords = (...words: readonly string[]) => {
  const event = parseEvent(words);
  return event && noticeOf(event, 2 ** 28);
};

test("a program that the guest starts again has failed, unless it has ended with 0", () => {
  assert.equal(noticeOfWords("restarting", "worker", "256")?.failure, "worker ended with exit code 1");
  assert.equal(noticeOfWords("restarting", "worker", "9")?.failure, "worker was killed by SIGKILL");
  assert.deepEqual(noticeOfWords("restarting", "worker", "0"), {
    message: "Program worker ended with exit code 0 soon after its start, so it starts again after a pause.",
  });
});

test("a root disk whose file system cannot grow is a warning with the guest's reason", () => {
  assert.deepEqual(noticeOfWords("root-not-grown", "it has errors, which e2fsck must repair"), {
    message: "The file system of the root disk cannot grow: it has errors, which e2fsck must repair.",
  });
});

test("an unknown or invalid event is left out", () => {
  for (const words of [[], ["later", "a"], ["ended", "a b", "1"], ["ended", "a", "x"], ["memory-kill", "\u001b[2J"]])
    assert.equal(parseEvent(words), undefined);
});

test("the lines of an agent of 0.2.0 become the same events", () => {
  const events = {
    "blixard: restart worker 256": ["restarting", "worker", "256"],
    "blixard: restart worker 0": [],
    "blixard: early-end worker": ["restarting", "worker", "0"],
    "blixard: root-not-grown it is read-only": ["root-not-grown", "it is read-only"],
    "Out of memory: Killed process 7 (sort) total-vm:1kB": ["memory-kill", "sort"],
  };
  for (const [line, words] of Object.entries(events)) assert.deepEqual(parseEarlierNotice([line]), parseEvent(words));
});
