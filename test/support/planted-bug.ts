/** Makes a real daemon crash with an error that nothing handles. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import type { TestNode } from "./test-node.ts";
import { waitFor } from "./wait-for.ts";

export const THROW = `throw new RangeError("a planted bug")`;

/** The environment of a daemon that runs `bug` when it gets SIGUSR2. */
export function plantBug(bug: string): Readonly<Record<string, string>> {
  const module = `process.on("SIGUSR2", function plantedHandler() { ${bug} })`;
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(module)}` };
}

/** Triggers the planted bug, and waits until the daemon has ended with this exit code or signal. */
export async function crash(node: TestNode, status = "3"): Promise<void> {
  using _ = node.watch.expectError(/exits after an unhandled error.*planted/);
  node.watch.expectEnd(new RegExp(`^${status}\n[^]*RangeError.*a planted bug.*at process.plantedHandler`));
  const pid = node.daemonPid;
  process.kill(pid, "SIGUSR2");
  await waitFor("the end of the daemon", () => !existsSync(`/proc/${pid}`));
  assert.equal(String(await node.endDaemon()), status);
}
