/** Backups of the file of a detached volume, with QEMU's real tools. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { it } from "node:test";
import { promisify } from "node:util";
import { readVolume, restoreVolume } from "#runtime/qemu/backup/detached-volumes.ts";
import { findVolumeFile, moveToVolumeFile } from "#disks/qemu/volume-files.ts";
import { createConfinement } from "#runtime/qemu/host/confinement.ts";
import { archive, prepareScene } from "#test/support/archive-contract.ts";
import { aDescription, call, folderTarget, temporaryFolder } from "#test/support/archive-scene.ts";
import { diskSetId } from "#test/support/placement-fixtures.ts";
import { never, testTools } from "#test/support/qemu-scene.ts";

const run = promisify(execFile);

it("restores a detached volume as it was, although a guest wrote to it during the backup", async (context) => {
  const vmsDir = await temporaryFolder(context);
  const directories =
    process.getuid?.() === 0 ? { vmsDir, usersDir: join(vmsDir, ".users"), runDir: vmsDir } : undefined;
  const place = {
    vmsDir,
    host: { confinement: createConfinement({ tools: testTools, directories }), tools: testTools },
  };
  const root = await temporaryFolder(context);
  const { target } = await prepareScene(context, async () => folderTarget(root));
  const original = { volumeId: randomUUID(), diskSetId: diskSetId(1) };
  const restored = { volumeId: randomUUID(), diskSetId: diskSetId(2) };
  const access = async (file: typeof original, command: string) =>
    run("qemu-io", ["-c", command, await findVolumeFile(vmsDir, file)]);
  await run("qemu-img", ["create", "-f", "qcow2", join(vmsDir, "new"), "16M"]);
  await moveToVolumeFile(vmsDir, original, join(vmsDir, "new"));
  await access(original, "write -P 7 3M 2M");

  {
    await using reading = await readVolume(place, original, "pgdata");
    await access(original, "write -P 8 3M 1M");
    const request = { description: aDescription("first", { guest: "none" }), settings: "{}", parts: reading.parts };
    const { id, parts, dataBytes } = await archive.write(target, request, call);
    await using disk = await restoreVolume(
      place,
      { file: restored, part: parts[0] ?? assert.fail(), dataBytes },
      never,
    );
    await archive.restore(target, { id, parts: disk.parts }, call);
    await assert.rejects(findVolumeFile(vmsDir, restored), { code: "DISK_MISSING" });
    await disk.commit();
  }

  await access(restored, "read -P 7 3M 2M");
  await access(restored, "read -P 0 5M 11M");
  assert.deepEqual(await readdir(join(vmsDir, ".volume-jobs")), []);
});
