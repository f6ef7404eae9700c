import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync } from "node:fs";
import { mkdtempDisposable, rename } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { companionOf, coversIds, openUserIds } from "./user-ids.ts";

const temporary = () => mkdtempDisposable(join(tmpdir(), "blixard-users-"));

describe("users of the jail", () => {
  it("differ for all VMs of a node, and do not follow from their IDs", async () => {
    await using dir = await temporary();
    const uidsOn = (node: string): number[] => {
      const users = openUserIds("guests", join(dir.path, node));
      return Array.from({ length: 2_000 }, (_, index) => users.userOf(join(dir.path, `vm-${index}`)).uid);
    };
    const one = uidsOn("one");
    const other = uidsOn("other");
    assert.equal(new Set(one).size, one.length);
    assert.notDeepEqual(one, other);
    const relays = one.map((uid) => companionOf({ uid, gid: uid }, "relays").uid);
    assert.equal(new Set([...one, ...relays]).size, 2 * one.length);
  });

  it("stay the same for the next daemon, also in a data directory that has moved", async () => {
    await using dir = await temporary();
    const userIn = (data: string) =>
      openUserIds("guests", join(dir.path, data, "users")).userOf(join(dir.path, data, "vm"));
    mkdirSync(join(dir.path, "old", "vm"), { recursive: true });
    const user = userIn("old");
    await rename(join(dir.path, "old"), join(dir.path, "new"));
    assert.deepEqual(userIn("new"), user);
  });

  it("are taken back some time after their folders are gone", async () => {
    await using dir = await temporary();
    let nowMs = 0;
    const users = openUserIds("guests", join(dir.path, "users"), () => nowMs);
    mkdirSync(join(dir.path, "kept"));
    const kept = users.userOf(join(dir.path, "kept"));
    for (let index = 0; index < 2_000; index++, nowMs += 60_000) users.userOf(join(dir.path, `gone-${index}`));
    assert.ok(readdirSync(join(dir.path, "users")).length <= 256);
    assert.deepEqual(users.userOf(join(dir.path, "kept")), kept);
  });

  it("are shared in a container with few IDs", () => {
    assert.equal(coversIds("         0          0 4294967295\n"), true);
    assert.equal(coversIds("0 100000 65536\n"), false);
  });

  it("differ for the checker and the proxy even there", () => {
    const program = `import { checkerUsers, openUserIds } from "${import.meta.resolve("./user-ids.ts")}";
      const users = openUserIds("networkPrograms", "");
      process.stdout.write([users.userOf("proxy").uid, checkerUsers(users).userOf("checker").uid].join());`;
    const args = ["--map-root-user", process.execPath, "--eval", program];
    assert.equal(execFileSync("unshare", args, { encoding: "utf8" }), "65533,65518");
  });
});
