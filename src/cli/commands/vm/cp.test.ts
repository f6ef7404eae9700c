import assert from "node:assert/strict";
import { test } from "node:test";
import { FileKind } from "#gen/api/blixard/v1/guest_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

test("a local file that fails while it is read is named, and the next one is copied", async () => {
  const complete: string[] = [];
  await using node = await FakeNode.start({
    guests: {
      async *readFiles() {
        yield { event: { case: "entry", value: { kind: FileKind.DIRECTORY } } };
      },
      async writeFiles(requests) {
        let path = "";
        for await (const { message } of requests) {
          if (message.case === "start") path = message.value.path;
          if (message.case === "endOfFile") complete.push(path);
        }
        return {};
      },
    },
  });
  const { io } = await runOn(node, ["vm", "cp", "/proc/self/mem", "/proc/version", "web:/tmp"]);
  assert.match(io.errors, /^error: \/proc\/self\/mem was not copied: .*EIO.*\n$/);
  assert.deepEqual(complete, ["/tmp/version"]);
});

test("the copy of a folder names a file that can be opened but not read, and goes on", async () => {
  const sent: string[] = [];
  await using node = await FakeNode.start({
    guests: {
      async *readFiles() {
        yield { event: { case: "entry", value: { kind: FileKind.DIRECTORY } } };
      },
      async writeFiles(requests) {
        for await (const { message } of requests) {
          if (message.case === "entry") sent.push(message.value.path);
          if (message.case === "cancelFile") sent.pop();
        }
        return {};
      },
    },
  });
  // The loopback interface has no speed.
  const { exitCode, io } = await runOn(node, ["vm", "cp", "/sys/class/net/lo", "web:/tmp"]);
  assert.match(io.errors, /lo\/speed was not copied: .*EINVAL/);
  assert.deepEqual([exitCode, sent.includes("speed"), sent.includes("type")], [1, false, true]);
});
