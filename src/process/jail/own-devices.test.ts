import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { findTool } from "../find-tool.ts";
import { runCommandOrThrow } from "../tool-failure.ts";
import { jailProgram } from "./jail.ts";
import { grantDevices } from "./own-devices.ts";
import { fixedUser } from "./user-ids.ts";

const tools = { path: process.env["PATH"] ?? "" };

/** The numbers are those of /dev/zero, which every machine lets root open. */
const CLOSED_DEVICES = `set -e
mount -t tmpfs -o mode=755 dev /dev
mkdir /dev/net
mknod -m 666 /dev/null c 1 3
mknod -m 666 /dev/urandom c 1 9
mknod -m 600 /dev/kvm c 1 5
mknod -m 600 /dev/net/tun c 1 5
`;

/** Runs a script on a host whose mounts are private and whose devices are closed. `"$@"` is the wrapper. */
async function runOnHost(script: string, wrapper = grantDevices(["kvm"], tools).wrapper): Promise<string> {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-devices-"));
  return await runCommandOrThrow({
    command: findTool("unshare", tools),
    args: ["--mount", "sh", "-c", CLOSED_DEVICES + script, "sh", ...wrapper],
    cwd: directory.path,
    timeoutMs: 60_000,
  });
}

describe("a program that needs devices", () => {
  it("opens the devices that it needs and sees no others, and the host's devices stay closed", async (context) => {
    if (!hasRoot(context)) return;
    const rules = { user: fixedUser("probes"), devices: ["net/tun", "vhost-net"] } as const;
    const { command, jail } = jailProgram(findTool("sh", tools), rules, tools);
    const script = `"$@" -c 'true <>/dev/net/tun && cd /dev && echo * net/*'
      stat --format %a /dev/net/tun /dev/kvm`;
    const output = await runOnHost(script, [...jail.wrapper, ...(jail.sandbox?.args ?? []), command]);
    assert.equal(output, "net null urandom net/tun\n600\n600\n");
  });

  it("keeps no file system and no network namespace of the host busy, except for its own folder", async (context) => {
    if (!hasRoot(context)) return;
    const script = `mkdir data 'old disk'
      mount -t tmpfs own-data data
      mount -t tmpfs old-disk 'old disk'
      touch namespace
      unshare --net=namespace true
      cd data
      "$@" findmnt --list --output SOURCE`;
    const sources = await runOnHost(script);
    assert.match(sources, /own-data/);
    assert.doesNotMatch(sources, /old-disk|nsfs/);
  });

  it("loses a shared mount when the host unmounts it", async (context) => {
    if (!hasRoot(context)) return;
    const script = `mkdir shared
      mount -t tmpfs --make-shared shared shared
      mkdir shared/disk
      mount -t tmpfs old-disk shared/disk
      mkfifo unmounted
      list='findmnt --list --output SOURCE | grep -c old-disk'
      "$@" sh -c "$list; read -r line; $list" 0<>unmounted | {
        read -r before
        umount shared/disk
        echo >unmounted
        echo "$before $(cat)"
      }`;
    assert.equal(await runOnHost(script), "1 0\n");
  });
});
