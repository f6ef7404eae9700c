import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { dropRights, NOBODY } from "./drop-rights.ts";
import { findTool } from "./find-tool.ts";
import type { Device } from "./own-devices.ts";
import { runCommandOrThrow } from "./tool-failure.ts";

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

/** Runs a script on a host whose mounts are private and whose devices are closed. `"$@"` starts a confined program. */
async function runOnHost(script: string, devices: readonly Device[]): Promise<string> {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-devices-"));
  const wrapper = dropRights({ user: NOBODY, devices, hasNetwork: false, tools });
  return await runCommandOrThrow({
    command: findTool("unshare", tools),
    args: ["--mount", "sh", "-c", CLOSED_DEVICES + script, "sh", ...wrapper],
    cwd: directory.path,
    timeoutMs: 60_000,
  });
}

describe("a program without rights", () => {
  it("opens the devices that it needs and sees no others, and the host's devices stay closed", async (context) => {
    if (!hasRoot(context)) return;
    const script = `"$@" sh -c 'true <>/dev/net/tun && ! touch /dev/net/file && cd /dev && echo * net/*'
      stat --format %a /dev/net/tun /dev/kvm`;
    assert.equal(await runOnHost(script, ["net/tun", "vhost-net"]), "net null urandom net/tun\n600\n600\n");
  });

  it("is the process that was started, and gets its input and its descriptors", async (context) => {
    if (!hasRoot(context)) return;
    const script = `echo input | sh -c 'echo $$; exec "$@"' sh "$@" sh -c 'echo $$; cat >&3' 3>&1`;
    assert.match(await runOnHost(script, ["kvm"]), /^(\d+)\n\1\ninput\n$/);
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
    const sources = await runOnHost(script, ["kvm"]);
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
    assert.equal(await runOnHost(script, ["kvm"]), "1 0\n");
  });
});
