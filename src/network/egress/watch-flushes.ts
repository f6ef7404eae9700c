/** Notices at once when another program removes the guard's table, as each reload of the host's firewall may do. */
import { addAbortListener } from "node:events";
import { BlixardError } from "#base/errors.ts";
import type { Repetition } from "#base/tasks.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { readLines } from "#process/line-splitter.ts";
import { spawnProcess } from "#process/spawn.ts";
import type { ProgramHost } from "../program-host.ts";

const RETRY_MS = 10_000;
const MAXIMUM_LINE_BYTES = 4096;

/** Calls `onRemoval` for any table, because removals are rare. */
export function watchFlushes({ tools, tasks, clock }: ProgramHost, onRemoval: () => void): Repetition {
  const warning = "cannot watch the firewall, so the rules for guests with egress are restored later";
  const task = { name: "egress_rules", subject: "the host's firewall", warning, clock, backoff: RETRY_MS } as const;
  return tasks.repeat(task, async (signal, onProgress) => {
    const command = findTool("nft", tools);
    const monitor = await spawnProcess({
      command,
      // Debian 13's nft rejects `monitor destroy`, although its manual has it.
      args: ["monitor", "tables"],
      environment: toolEnvironment(command, tools),
      stdout: "pipe",
      parentDeathSignal: "KILL",
    });
    using _ = addAbortListener(signal, () => monitor.kill("SIGKILL"));
    if (monitor.stdout !== undefined) {
      readLines(monitor.stdout, MAXIMUM_LINE_BYTES, (line) => {
        if (line.startsWith("delete table ")) onRemoval();
      });
    }
    onProgress();
    await monitor.exited;
    signal.throwIfAborted();
    throw new BlixardError("TOOL_FAILED", `nft has ended: ${monitor.stderrTail().trim()}`);
  });
}
