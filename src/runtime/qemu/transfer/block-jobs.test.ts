import assert from "node:assert/strict";
import { truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { startBareQemu } from "#test/support/bare-qemu.ts";
import { cancelBlockJob, awaitBlockJob } from "./block-jobs.ts";

test("a disk can be copied again if the daemon ended while it was copied", async (context) => {
  const { execute, directory } = await startBareQemu(context);
  const options = { execute, clock: createSystemClock() };
  for (const name of ["disk0", "copy"]) {
    await writeFile(join(directory, name), "");
    await truncate(join(directory, name), 2 ** 20);
  }
  const addNode = async (name: string): Promise<unknown> =>
    execute("blockdev-add", { driver: "raw", "node-name": name, file: { driver: "file", filename: name } });
  await addNode("disk0");
  const copy = async (speed: number): Promise<void> => {
    await addNode("copy");
    const job = { "job-id": "copy", device: "disk0", target: "copy", sync: "full", "auto-dismiss": false, speed };
    await execute("blockdev-backup", job);
  };
  await copy(1);
  await assert.rejects(copy(0), /copy/);

  await cancelBlockJob(options, "copy", "copy");
  await cancelBlockJob(options, "copy", "copy");
  await copy(0);
  await awaitBlockJob(options, "copy", "concluded");
});
