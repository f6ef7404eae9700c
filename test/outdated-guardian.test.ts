// A guardian outlives upgrades. The package and the node refuse one of 0.1.0, and accept those of later releases.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connectGuardian } from "#guardian/guardian-client.ts";
import type { GuardianState } from "#guardian/state-file.ts";
import { FEATURE_LEVEL } from "#model/cluster/rolling-upgrade.ts";
import { readIdentity } from "#process/identity.ts";

const PREINST = join(import.meta.dirname, "..", "deploy", "debian", "preinst");
const STAND_IN = join(import.meta.dirname, "support", "stand-in-guardian.ts");

function createFolder(context: TestContext): string {
  const folder = mkdtempDisposableSync(join(tmpdir(), "blixard-guardian-"));
  context.after(() => folder.remove());
  return folder.path;
}

async function startGuardian(context: TestContext, features: object): Promise<GuardianState> {
  const socketPath = join(createFolder(context), "guardian.sock");
  const reply = JSON.stringify({ id: 1, result: { protocol: 2, identity: { pid: 77 }, ...features } });
  const child = spawn(process.execPath, [STAND_IN, `--socket=${socketPath}`, `--reply=${reply}`]);
  context.after(() => child.kill());
  await once(child.stdout, "data");
  return { socketPath, identity: readIdentity(child.pid ?? 0) ?? assert.fail("the stand-in has ended") };
}

/** @param mainPid what `systemctl` says of the guardian's unit */
function runPreinst(
  context: TestContext,
  mainPid: number,
): { readonly status: number | null; readonly stderr: string } {
  const folder = createFolder(context);
  writeFileSync(join(folder, "systemctl"), `#!/bin/sh\necho ${mainPid}\n`, { mode: 0o755 });
  const env = { PATH: `${folder}:/usr/bin:/bin` };
  const { status, stderr } = spawnSync(PREINST, ["upgrade", "0.2.0-1"], { env, encoding: "utf8" });
  return { status, stderr };
}

test("a guardian of 0.1.0 is refused by name, before the package installs and by the node", async (context) => {
  const state = await startGuardian(context, {});
  const { status, stderr } = runPreinst(context, state.identity.pid);
  assert.equal(status, 1);
  assert.match(stderr, /is of Blixard 0\.1\.0.*systemctl stop blixard blixard-guardian/s);
  await assert.rejects(connectGuardian({ state, onExited: () => undefined }), {
    code: "VERSION_UNSUPPORTED",
    message: /process 77\) is of Blixard 0\.1\.0/,
    hint: /systemctl restart blixard-guardian/,
  });
});

for (const [release, features] of [
  ["0.2.0", { freezesGuests: true }],
  ["a later release", { featureLevel: FEATURE_LEVEL + 1 }],
] as const) {
  test(`a guardian of ${release} is accepted`, async (context) => {
    const state = await startGuardian(context, features);
    assert.deepEqual(runPreinst(context, state.identity.pid), { status: 0, stderr: "" });
    (await connectGuardian({ state, onExited: () => undefined })).close();
  });
}

test("the package installs while no guardian runs", (context) => {
  assert.deepEqual(runPreinst(context, 0), { status: 0, stderr: "" });
});
