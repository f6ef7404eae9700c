import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempDisposable, readFile, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { settingsScript } from "./guest-settings-service.ts";

test("a guest without cloud-init gets its name and its keys, in addition to existing keys", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-settings-"));
  const [name, ssh] = [join(folder.path, "hostname"), join(folder.path, ".ssh")];
  const boot = (keys: readonly string[]): void => {
    execFileSync("sh", ["-s", name, folder.path], { input: settingsScript("web-1", keys) });
  };
  const keysOf = async (): Promise<string> => readFile(join(ssh, "authorized_keys"), "utf8");

  boot([]);
  assert.equal(await readFile(name, "utf8"), "web-1\n");
  await assert.rejects(stat(ssh), "no keys, no folder");

  const keys = [`ssh-ed25519 AAAA ada's "laptop" $(reboot)`, "ssh-rsa BBBB"];
  boot(keys);
  assert.equal(await keysOf(), `${keys.join("\n")}\n`);
  assert.equal((await stat(ssh)).mode & 0o777, 0o700, "sshd refuses keys that others could change");

  await writeFile(join(ssh, "authorized_keys"), "ssh-rsa CCCC\n");
  boot(keys);
  boot(keys);
  assert.equal(await keysOf(), `ssh-rsa CCCC\n${keys.join("\n")}\n`);
});
