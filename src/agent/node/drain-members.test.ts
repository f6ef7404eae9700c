import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { NetworkService } from "#model/network/network.ts";
import type { MemberUses } from "#network/network-plane.ts";
import { createSimulatedPlane } from "#network/simulated-plane.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { aMember, aNetwork, aService } from "#test/support/network-scene.ts";
import { createMemberDrains } from "./drain-members.ts";

const IDLE = { isMember: false, inProgress: 0 };
const published = { hostAddress: "0.0.0.0", hostPort: 80 };
const byId = <Value extends { id: string }>(...values: Value[]) => new Map(values.map((one) => [one.id, one]));

/** The VM is on `one`. `two` has another VM of its network, and `three` has none. */
async function drainWith(
  answer: (nodeId: string, elapsedMs: number) => MemberUses | undefined | Promise<never>,
  service: Partial<NetworkService & { published: typeof published }> = { published },
) {
  const clock = createManualClock();
  const startMs = clock.monotonicMs();
  const elapsedMs = (): number => clock.monotonicMs() - startMs;
  const plane = createSimulatedPlane("one", { address: "", port: 0, wireGuard: undefined });
  const updated = Promise.withResolvers<void>();
  const drains = createMemberDrains({
    plane,
    whenUpdated: updated.promise,
    clock,
    askNode: async (nodeId) => answer(nodeId, elapsedMs()),
  });
  // A new daemon may get the request before it knows its networks.
  const planned = drains.drainOf("web");
  await setImmediate();
  plane.update({
    ...{ isComplete: true, networks: byId(aNetwork()), rules: new Map(), routes: new Map(), certificates: new Map() },
    members: byId(
      aMember("web", { address: "10.9.0.2", nodeId: "one" }),
      aMember("db", { address: "10.9.0.3", nodeId: "two" }),
    ),
    services: byId(aService("web", { ...service, address: "10.9.255.1" })),
    peers: byId(
      ...["one", "two", "three"].map((id) => ({ id, address: "", port: 0, wireGuard: undefined, isHealthy: true })),
    ),
  });
  updated.resolve();
  const obstacles = new Set<string>();
  const running = (await planned)?.run(new AbortController().signal, (text) => obstacles.add(text));
  while ((await Promise.race([running, setImmediate("waits")])) === "waits") await clock.advance(100);
  return { result: await running, seconds: Math.floor(elapsedMs() / 1000), obstacles: [...obstacles] };
}

test("an idle member stops at once, and a VM without a drain time is not drained", async () => {
  assert.deepEqual(await drainWith(() => IDLE), { result: "finished", seconds: 0, obstacles: [] });
  for (const service of [{ drainTimeoutMs: 0 }, { selector: [{ key: "app", value: "db", negated: false }] }])
    assert.equal((await drainWith(() => IDLE, service)).result, undefined);
});

test("a member waits for a daemon that restarts, and then for the requests of its proxy", async () => {
  const drained = await drainWith((nodeId, elapsedMs) => {
    if (nodeId !== "three") return IDLE;
    if (elapsedMs < 3_000) throw new Error("refused");
    return { isMember: elapsedMs < 5_000, inProgress: Number(elapsedMs < 10_000) };
  });
  assert.deepEqual(drained, {
    result: "finished",
    seconds: 10,
    obstacles: [
      "three does not answer",
      "three has not taken it out of its services yet",
      "three has requests or connections in progress",
    ],
  });
});

test("a member waits for a dead node until the cluster has lost it", async () => {
  const { result, seconds } = await drainWith((_, elapsedMs) =>
    elapsedMs < 8_000 ? Promise.reject(new Error("silent")) : undefined,
  );
  assert.deepEqual([result, seconds], ["finished", 8]);
});

test("a node that hangs holds a member for the drain time, and only if it may have clients", async () => {
  const hangs = (nodeId: string) => (nodeId === "three" ? new Promise<never>(() => undefined) : IDLE);
  assert.deepEqual(await drainWith(hangs), { result: "timeout", seconds: 30, obstacles: [] });
  assert.equal((await drainWith(hangs, {})).result, "finished");
});
