import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempDisposable, symlink } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { makeArrivalDirectory, openArrival } from "./receive-guest.ts";

test("a QEMU cannot lead the memory of an arriving guest to another socket of the host", async () => {
  await using guest = await mkdtempDisposable(join(tmpdir(), "blixard-arrival-"));
  await using other = createServer((socket) => socket.destroy()).listen(join(guest.path, "other.sock"));
  await once(other, "listening");
  await makeArrivalDirectory(guest.path, undefined);
  await symlink("../other.sock", join(guest.path, "arrival", "memory.sock"));
  const connected = openArrival(guest.path).then((socket) => socket.destroy());
  await assert.rejects(connected, { code: "FILE_UNUSABLE" });
});
