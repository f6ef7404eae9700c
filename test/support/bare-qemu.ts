/** A QEMU without a guest, for tests of its monitor. It ends with the test. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { findTool } from "#process/find-tool.ts";
import { spawnProcess } from "#process/spawn.ts";
import { connectQmp, type Execute } from "#runtime/qemu/monitor/qmp-client.ts";
import { testTools } from "./qemu-scene.ts";

/** @param options `directory` is not removed */
export async function startBareQemu(
  context: TestContext,
  options: { readonly directory?: string; readonly args?: readonly string[] } = {},
): Promise<{ readonly execute: Execute; /** Its working directory. */ readonly directory: string }> {
  const directory = options.directory ?? (await mkdtemp(join(tmpdir(), "blixard-bare-")));
  const child = await spawnProcess({
    command: findTool("qemu-system-x86_64", testTools),
    args: [
      ...["-nodefaults", "-no-user-config", "-display", "none", "-m", "16M", "-accel", "tcg,tb-size=16"],
      ...["-chardev", "socket,id=qmp,fd=3", "-qmp", "chardev:qmp"],
      ...(options.args ?? []),
    ],
    cwd: directory,
    extra: ["pipe"],
    parentDeathSignal: "KILL",
  });
  context.after(async () => {
    child.kill("SIGKILL");
    await child.exited;
    if (options.directory === undefined) await rm(directory, { recursive: true });
  });
  const [stream = assert.fail()] = child.extra;
  const { execute } = await connectQmp({ stream, session: "test", onEvent: () => undefined });
  return { execute, directory };
}
