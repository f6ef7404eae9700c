/** The worker of backups, with kills and a target that goes away. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { it, type TestContext } from "node:test";
import type { ArchiveProgress } from "#backup/archive.ts";
import { createArchive } from "#backup/worker-archive.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { prepareScene } from "#test/support/archive-contract.ts";
import { runFaults } from "#test/support/archive-faults.ts";
import { aRequest, call, chunksOf, filesIn, folderTarget, temporaryFolder } from "#test/support/archive-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

const newTarget = async (context: TestContext) => folderTarget(await temporaryFolder(context));
const clock = createSystemClock();

it("loses no listed backup through faults during backups, prunes and restores", (context) =>
  runFaults(context, newTarget));

it("reports the progress of a worker, and lets it remove its lock when it is cancelled", async (context) => {
  const root = await temporaryFolder(context);
  const { folder, target, listed } = await prepareScene(context, async () => folderTarget(root));
  const archive = createArchive({ clock, tasks: strictTasks() });
  const reports: ArchiveProgress[] = [];
  const onProgress = (progress: ArchiveProgress): void => void reports.push(progress);
  const { addedBytes } = await archive.write(target, await aRequest(folder, "one", chunksOf("a 0")), {
    ...call,
    onProgress,
  });
  assert.deepEqual(reports.at(-1), { totalBytes: 2 ** 22, doneBytes: 2 ** 22, transferredBytes: addedBytes });

  // A prune on another machine, for which the backup waits.
  const foreign = join(root, "locks", `prune-${"0".repeat(16)}-1-1-${"0".repeat(16)}`);
  await writeFile(foreign, "");
  const cancelling = new AbortController();
  const writing = archive.write(target, await aRequest(folder, "two", chunksOf("b")), cancelling);
  await waitFor("the backup's lock", async () => (await filesIn(join(root, "locks"))).length === 2);
  cancelling.abort(new Error("not needed"));
  await assert.rejects(writing, /not needed/);
  assert.deepEqual([await filesIn(join(root, "locks")), await listed()], [[foreign], ["one"]]);
});

it("reports a worker that ends without an answer", async (context) => {
  const entry = join(await temporaryFolder(context), "worker.js");
  await writeFile(entry, "process.exit(3);");
  const listing = createArchive({ clock, tasks: strictTasks(), entry }).list(await newTarget(context), call);
  await assert.rejects(listing, { code: "BACKUP_INTERRUPTED", message: /exit code 3/ });
});
