/**
 * One simulated run from a seed: users send requests, guests end, the store fails, and the daemon is killed. Then all
 * faults end, and the VMs must reach the state that users requested.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Vm } from "#model/vm/vm.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { anImage } from "#test/support/store-fixtures.ts";
import { createFakeHost, type FakeHost, type HostFaults } from "./fake-host.ts";
import { createFaultyStore, type StoreFaults } from "./faulty-store.ts";
import { createRandomUsers, type RandomUsers } from "./random-users.ts";
import { createSeededRandom } from "#test/support/seeded-random.ts";
import { createSimulatedDaemon, type SimulatedDaemon } from "./simulated-daemon.ts";
import { createSimulatedNode } from "./simulated-node.ts";

export interface ChaosReport {
  readonly seed: number;
  /** Violations. Empty if the run was correct. */
  readonly problems: readonly string[];
  readonly kills: number;
  readonly launches: number;
  readonly acknowledged: number;
}

export interface ChaosOptions {
  readonly seed: number;
  readonly actions: number;
  /** Probability that an action kills the daemon. */
  readonly killChance: number;
}

const HEAL_LIMIT_MS = 40 * 60_000;
const HEAL_STEP_MS = 5000;

export async function runChaos(options: ChaosOptions): Promise<ChaosReport> {
  const random = createSeededRandom(options.seed);
  const clock = createManualClock();
  const store = createMemoryKeyValueStore({ clock });
  const storeFaults: StoreFaults = { outageUntilMs: 0, refusal: 0.02, lostAnswer: 0.02 };
  const hostFaults: HostFaults = { launchFailure: 0.05, hangingBoot: 0.03, ignoredStop: 0.1, deafHypervisor: 0.05 };
  const host = createFakeHost({ clock, random, faults: hostFaults });
  const telemetry = createMemoryTelemetry({ now: () => clock.now() });
  await createImageRepository(store).create(anImage());

  const daemon = createSimulatedDaemon(clock, (life, starts) =>
    createSimulatedNode({
      nodeId: "node-1",
      instanceId: `daemon-${starts}`,
      store: createFaultyStore({ store, faults: storeFaults, clock, random, life }),
      runtime: host.runtimeFor(life),
      clock: life.clock(clock),
      random: random.next,
      telemetry,
    }),
  );
  const users = createRandomUsers(daemon, clock, random);
  let kills = 0;

  function act(serial: number): void {
    if (random.chance(options.killChance)) {
      const downMs = random.between(0, 5000);
      if (!daemon.isAlive) return;
      kills++;
      daemon.kill();
      void clock.delay(downMs).then(daemon.start);
    } else if (random.chance(0.05)) {
      storeFaults.outageUntilMs = clock.now() + random.between(100, 20_000);
    } else if (random.chance(0.03)) {
      host.loseGuardian();
    } else if (random.chance(0.15) && host.runningVmIds.size > 0) {
      host.endGuest(
        random.pick([...host.runningVmIds]),
        random.pick(["panic", "crash", "shutdown", "killed"] as const),
      );
    } else users.act(serial);
  }

  daemon.start();
  for (let serial = 0; serial < options.actions; serial++) {
    await clock.advance(random.chance(0.3) ? random.between(0, 100) : random.between(0, 4000));
    act(serial);
  }
  Object.assign(storeFaults, { outageUntilMs: 0, refusal: 0, lostAnswer: 0 });
  Object.assign(hostFaults, { launchFailure: 0, hangingBoot: 0, ignoredStop: 0, deafHypervisor: 0 });
  const findUnrest = (): Promise<readonly string[]> => unrest(daemon, users, store, host);
  let left = await findUnrest();
  for (let waitedMs = 0; left.length > 0 && waitedMs < HEAL_LIMIT_MS; waitedMs += HEAL_STEP_MS) {
    await clock.advance(HEAL_STEP_MS);
    left = await findUnrest();
  }
  const survivors = new Set(daemon.node?.cache.snapshot().intents.keys() ?? []);
  const lost = [...users.created].filter(([id, name]) => !survivors.has(id) && !users.deleted.has(name));
  const broken = telemetry.logs.filter((log) => log.level === "error");
  daemon.kill();
  await nextTurn();
  return {
    seed: options.seed,
    problems: [
      ...host.violations,
      ...left.map((problem) => `no rest: ${problem}`),
      ...lost.map(([, name]) => `the acknowledged VM ${name} is lost`),
      ...broken.map((log) => `an error was logged: ${log.message} ${String(log.error)}`),
    ],
    kills,
    launches: host.launches,
    acknowledged: users.acknowledged,
  };
}

/** What still has to happen until every VM is as its user wants it, and nothing is left of deleted ones. */
async function unrest(
  { node }: SimulatedDaemon,
  { waiting, created }: RandomUsers,
  store: Pick<KeyValueStore, "range">,
  host: FakeHost,
): Promise<readonly string[]> {
  if (node === undefined || waiting > 0) {
    return [`daemon ${node === undefined ? "down" : "up"}, ${waiting} requests without a response`];
  }
  const { entries } = await store.range(STORE_PREFIX);
  const keys = entries.map((entry) => entry.key);
  const known = [...node.cache.snapshot().vms()];
  const ids = new Set(known.map((vm) => vm.intent.id));
  return [
    ...known.flatMap((vm) => unrestOf(vm, host)),
    ...[...host.runningVmIds].filter((id) => !ids.has(id)).map((id) => `machine of unknown VM ${id}`),
    ...[...host.keptVmIds].filter((id) => !ids.has(id)).map((id) => `something is kept of VM ${id}, which is gone`),
    ...[...created.keys()]
      .filter((id) => !ids.has(id) && keys.some((key) => key.includes(id)))
      .map((id) => `keys are left of VM ${id}, which is gone`),
  ];
}

/** Why a VM does not have the requested state yet. */
function unrestOf(vm: Vm, host: FakeHost): readonly string[] {
  const { intent, status } = vm;
  const label = `VM ${intent.name} wanted ${intent.desiredState} g${intent.generation}, is ${status.state} (${status.reason}) g${status.observedGeneration}`;
  if (intent.desiredState === "deleted") return [`${label}: still there`];
  if (status.observedGeneration !== intent.generation) return [`${label}: not acted on`];
  if (status.observedRestartGeneration < intent.restartGeneration && status.state !== "stopped")
    return [`${label}: not restarted`];
  const running = host.runningVmIds.has(intent.id);
  const down = (status.state === "stopped" || status.state === "failed") && status.nextRestartTimeMs === undefined;
  switch (intent.desiredState) {
    case "stopped":
      return status.state === "stopped" && !running ? [] : [label];
    case "running":
      if (status.state === "running" && running && !host.isPaused(intent.id)) return [];
      return down && !running && intent.spec.restartPolicy !== "always" ? [] : [label];
    case "paused":
      if (status.state === "paused" && running && host.isPaused(intent.id)) return [];
      return down && !running && intent.spec.restartPolicy !== "always" ? [] : [label];
  }
}
