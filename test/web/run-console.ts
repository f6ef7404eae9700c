// `blixard ui` as a user starts it.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { TestNode } from "#test/support/test-node.ts";

/** Resolves with its link. It must end cleanly at Ctrl-C, when `resources` is disposed of. */
export async function runConsole(
  node: TestNode,
  resources: AsyncDisposableStack,
  environment: Readonly<Record<string, string>> = { BLIXARD_DATA_DIR: node.dataDirectory },
): Promise<string> {
  const console = spawn(node.launcher, ["ui", "--port", "0"], {
    env: { ...process.env, ...environment },
    stdio: ["ignore", "pipe", "inherit"],
  });
  resources.defer(async () => {
    const ended = once(console, "exit");
    console.kill("SIGINT");
    assert.deepEqual(await ended, [0, null]);
  });
  const [text] = await once(console.stdout, "data");
  return /http:\S+/.exec(String(text))?.[0] ?? assert.fail(String(text));
}
