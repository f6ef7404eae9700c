import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { startGuest, type StartGuestOptions } from "./guest.ts";
import { openSerialHub } from "./serial-hub.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";

test("a guest that cannot start leaves no open files in the guardian", async (context) => {
  const stateDir = await mkdtemp(join(tmpdir(), "blixard-guest-"));
  context.after(() => rm(stateDir, { recursive: true }));
  const hub = await openSerialHub(stateDir);
  const options = (failure: Partial<StartGuestOptions["command"]>): StartGuestOptions => ({
    group: undefined,
    clock: createSystemClock(),
    command: {
      vmId: "vm-1",
      instanceId: "instance-1",
      argv: ["/bin/true"],
      workingDir: stateDir,
      logDir: stateDir,
      channels: ["qmp"],
      files: ["/dev/null"],
      fenced: false,
      metadata: null,
      ...failure,
    },
    stateDir,
    hub,
    lendHub: async () => hub,
    onStderr: () => undefined,
    log: () => undefined,
    tasks: strictTasks(),
  });
  const countFiles = (): number => readdirSync("/proc/self/fd").length;
  const missing = options({ argv: ["/missing"] });
  await assert.rejects(startGuest(missing), { code: "TOOL_MISSING" });

  const before = countFiles();
  await assert.rejects(startGuest(missing), { code: "TOOL_MISSING" });
  assert.equal(countFiles(), before);
});
