/** A guest counts as ready when its port accepts connections, and not before. With real guests and networks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { MachineEvent } from "#runtime/runtime.ts";
import { hasRoot } from "#test/support/capability.ts";
import { createPrivateHost, isInPrivateHost, runInPrivateHost } from "#test/support/private-host.ts";
import { createQemuScene, launchRequest, never, nextEvent, runInGuest, testImage } from "#test/support/qemu-scene.ts";

const PORT = 81;
/** Longer than QEMU needs to accept a connection that the guest refuses. */
const LOOK_MS = 3_000;

interface Seen {
  /** While nothing listened in the guest, which ran. */
  readonly early: MachineEvent | undefined;
  readonly event: MachineEvent;
}

/** The guest's web server gets a second port after a while. */
async function watchPort(egress: boolean): Promise<Seen> {
  const scene = await createQemuScene();
  try {
    const { runtime } = await scene.startRuntime();
    const ports = [{ hostAddress: "127.0.0.1", hostPort: 0, guestPort: PORT, protocol: "tcp" }] as const;
    const spec = { network: { kind: "user", ports, egress }, readyPort: PORT } as const;
    const machine = await runtime.launch(launchRequest(await testImage(), spec), never);
    const next = nextBesideFailedChecks(machine.events[Symbol.asyncIterator]());
    await runInGuest(runtime, machine, "true");
    const early = await Promise.race([next, delay(LOOK_MS, undefined)]);
    await runInGuest(runtime, machine, `httpd -p ${PORT} -h /www`);
    const event = await next;
    await machine.shutdown({ timeoutMs: 0, force: true });
    return { early, event };
  } finally {
    await scene.end();
  }
}

/** A failed check only says why the guest is not ready. */
async function nextBesideFailedChecks(events: AsyncIterator<MachineEvent>): Promise<MachineEvent> {
  const event = await nextEvent(events);
  return event.kind === "check_failed" ? nextBesideFailedChecks(events) : event;
}

function assertTruthful({ early, event }: Seen): void {
  assert.equal(early, undefined, "the guest runs, but its port refuses connections");
  assert.ok(event.kind === "ready" && event.source === "port");
  assert.ok(event.boot !== undefined, "the boot that the guest's agent reported is still known");
}

if (isInPrivateHost) {
  await using _network = await createPrivateHost();
  process.stdout.write(JSON.stringify(await watchPort(true)));
} else {
  test("a guest with a ready port is ready when the port accepts connections", async () => {
    assertTruthful(await watchPort(false));
  });

  test("the same with egress", async (context) => {
    if (!hasRoot(context)) return;
    assertTruthful(await runInPrivateHost<Seen>(import.meta.filename));
  });
}
