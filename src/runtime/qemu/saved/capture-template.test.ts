import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { discardCapture } from "./capture-template.ts";
import { vmDirectoryOf } from "../host/vm-directory.ts";

test("a daemon that ended while it saved a guest leaves no files and no copy of the disk behind", async (t) => {
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-save-"));
  t.after(() => rm(vmsDir, { recursive: true }));
  const directory = vmDirectoryOf(vmsDir, "vm-1");
  const commands: string[] = [];
  const execute = async (command: string): Promise<unknown> => {
    commands.push(command);
    return [];
  };
  await mkdir(directory.guest, { recursive: true });
  await discardCapture({ execute }, directory, createManualClock());
  assert.equal(commands.length, 0, "there was no such daemon");

  await mkdir(directory.save);
  for (const path of [join(directory.save, "stream"), join(directory.guest, "copy")]) await writeFile(path, "memory");
  await discardCapture({ execute }, directory, createManualClock());
  assert.ok(commands.includes("block-job-cancel"));
  assert.deepEqual([await readdir(directory.root), await readdir(directory.guest)], [["guest"], []]);
});
