import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { spawnProcess } from "#process/spawn.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { keepMember } from "./keep-member.ts";
import type { PreparedMember, RunningMember } from "./prepare-member.ts";

async function launchSleeper(): Promise<RunningMember> {
  const child = await spawnProcess({ command: "/bin/sleep", args: ["infinity"] });
  return { child, version: { major: 3, minor: 5, patch: 0 }, startedAtMs: 0 };
}

test("a member whose socket was removed is started again, even if it does not obey SIGTERM", async (t) => {
  const first = await launchSleeper();
  first.child.kill("SIGSTOP");
  const launch = t.mock.fn(launchSleeper);
  const member: PreparedMember = {
    launch,
    explainExit: () => assert.fail("a requested end is no failure"),
    openToPeers: async () => false,
    hasOldAuthorities: async () => false,
    close: () => undefined,
  };
  const options = { clock: createManualClock(), random: () => 0, logger: createMemoryTelemetry().logger };
  const kept = keepMember(member, first, join(import.meta.dirname, "missing.sock"), options);
  t.after(() => kept.stop());
  await waitFor("another start of the member", () => launch.mock.callCount() > 0);
});
