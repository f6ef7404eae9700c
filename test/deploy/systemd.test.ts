/** Checks the units in deploy/systemd with systemd, against each other and against the CLI. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { runCli } from "#test/support/test-node.ts";

const repositoryDir = join(import.meta.dirname, "../..");
const unitsDir = join(repositoryDir, "deploy/systemd");
const units = { "blixard.service": "node", "blixard-guardian.service": "guardian" } as const;
/** In tenths. `systemd-analyze security` of systemd 252 reports 5.2 and 4.2; other versions differ a little. */
const HIGHEST_EXPOSURE = 53;

describe("the systemd units", () => {
  test("are valid for systemd", async () => {
    const directory = await mkdtemp(join(tmpdir(), "blixard-units-"));
    try {
      await cp(unitsDir, directory, { recursive: true });
      for (const [unit, noun] of Object.entries(units)) {
        // A drop-in file for a program in another directory.
        await mkdir(join(directory, `${unit}.d`));
        const command = `${join(repositoryDir, "bin/blixard")} ${noun} run --config /etc/blixard/blixard.toml`;
        await writeFile(join(directory, `${unit}.d/program.conf`), `[Service]\nExecStart=\nExecStart=${command}\n`);
        const { status, stderr } = spawnSync("systemd-analyze", ["verify", "--man=no", join(directory, unit)], {
          encoding: "utf8",
        });
        // Unknown keys are only warnings. Units of this machine do not matter.
        assert.deepEqual([status, stderr.split("\n").filter((line) => line.includes("blixard"))], [0, []]);
      }
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  });

  test("are no less restricted than documented", () => {
    for (const unit of Object.keys(units)) {
      const limits = ["--offline=yes", `--threshold=${HIGHEST_EXPOSURE}`];
      const { status, stdout } = spawnSync("systemd-analyze", ["security", ...limits, join(unitsDir, unit)], {
        encoding: "utf8",
      });
      assert.equal(status, 0, stdout);
    }
  });

  test("are started again whatever ended them, because a full disk or a missing address can pass", async () => {
    for (const unit of Object.keys(units)) {
      const values = await readUnit(unit);
      const keys = ["Restart", "StartLimitIntervalSec", "RestartPreventExitStatus"];
      assert.deepEqual(
        keys.map((key) => values.get(key)),
        [["always"], ["0"], undefined],
      );
    }
  });

  test("allow devices whose modules load after they have started", async () => {
    for (const unit of Object.keys(units)) {
      const devices = (await readUnit(unit)).get("DeviceAllow") ?? [];
      assert.ok(devices.includes("/dev/char/10:232 rwm"), "KVM");
      assert.deepEqual(
        devices.filter((device) => /^\/dev\/(?!char\/\d+:\d+ )/.test(device)),
        [],
      );
    }
  });

  test("leave bubblewrap the system call openat2, which these settings refuse", async () => {
    for (const unit of Object.keys(units)) {
      const values = await readUnit(unit);
      assert.deepEqual([values.get("RestrictSUIDSGID"), values.get("DynamicUser")], [undefined, undefined], unit);
    }
  });

  test("write no core dumps, which would contain keys and the memory of guests", async () => {
    for (const unit of Object.keys(units)) assert.deepEqual((await readUnit(unit)).get("LimitCORE"), ["0"], unit);
  });

  test("run existing commands with the same configuration and directories", async () => {
    const [node, guardian] = await Promise.all(Object.keys(units).map(readUnit));
    assert.ok(node !== undefined && guardian !== undefined);
    const same = [
      "StateDirectory",
      "RuntimeDirectory",
      "RuntimeDirectoryPreserve",
      "CacheDirectory",
      "EnvironmentFile",
    ];
    for (const key of same) assert.deepEqual(node.get(key), guardian.get(key), key);
    assert.ok(node.get("Environment")?.includes("BLIXARD_RUNTIME__GUARDIAN=service"));
    for (const [unit, noun] of Object.entries(units)) {
      const [program, ...words] = (await readUnit(unit)).get("ExecStart")?.[0]?.split(" ") ?? [];
      assert.equal(program, "/usr/bin/blixard");
      assert.deepEqual(words, [noun, "run", "--config", "/etc/blixard/blixard.toml"]);
      const help = await runCli([noun, "run", "--help"]);
      assert.match(help.stdout, /--config/);
    }
  });
});

/** All values of each key, in all sections. */
async function readUnit(name: string): Promise<ReadonlyMap<string, readonly string[]>> {
  const values = new Map<string, string[]>();
  for (const line of (await readFile(join(unitsDir, name), "utf8")).split("\n")) {
    const [, key, value] = /^(\w+)=(.*)$/.exec(line) ?? [];
    if (key !== undefined && value !== undefined) values.set(key, [...(values.get(key) ?? []), value]);
  }
  return values;
}
