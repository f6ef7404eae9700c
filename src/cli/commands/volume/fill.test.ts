import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { toConnectError } from "#api/call/errors.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("all volumes are previewed at once, so that they share one listing of the target, and are reported in order", async () => {
  const names = ["a", "b", "c"];
  const waiting: string[] = [];
  await using node = await FakeNode.start({
    volumes: { listVolumes: () => ({ items: names.map((name) => ({ metadata: { name } })) }) },
    backups: {
      async restoreBackup({ volume }) {
        waiting.push(volume);
        await waitFor("all previews", () => waiting.length === names.length);
        throw toConnectError(new BlixardError("BACKUP_NOT_FOUND", `there is no backup of ${volume}`));
      },
    },
  });
  const { io } = await runOn(node, ["volume", "fill"]);
  assert.match(io.errors, /^error: there is no backup of a /);
});
