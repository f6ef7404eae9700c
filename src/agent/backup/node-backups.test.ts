import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { TransferSchema } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createNodeBackups, MAXIMUM_TRANSFERS } from "./node-backups.ts";
import type { TransferEnvironment } from "./transfer-disks.ts";

test("a project whose restores hang leaves half of a node's transfers to the others", async (context) => {
  const begun: string[] = [];
  const telemetry = createMemoryTelemetry();
  const backups = createNodeBackups({
    nodeId: "node-1",
    clock: createManualClock(),
    tasks: telemetry.tasks,
    telemetry,
    findVm: (vmId: string) => ({ assignment: anAssignment({ vmId }) }),
    runtime: {
      describe(vmId: string) {
        begun.push(vmId);
        return new Promise(() => {});
      },
    },
  } as unknown as TransferEnvironment);
  for (const [index, project] of [...Array.from({ length: MAXIMUM_TRANSFERS }, () => "shop"), "blog"].entries()) {
    const vmId = `${project}-${index}`;
    const transfer = create(TransferSchema, {
      vmId,
      job: { id: vmId, kind: "restore", project },
      target: { url: "/mnt/nas", noEncryption: true },
    });
    await backups.runTransfer(transfer, context.signal)[Symbol.asyncIterator]().next();
  }
  await waitFor("the other project's restore", () => begun.includes("blog-4"));
  assert.deepEqual(begun, ["shop-0", "shop-1", "blog-4"]);
});
