/**
 * Many simulated nodes with one store, from a seed. Each has its own daemon, host and faults. A checker ensures that no
 * VM ever has machines on two hosts. In the end all faults end, and every acknowledged VM must run or report why not.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createSeededRandom, type SeededRandom } from "#test/support/seeded-random.ts";
import { anImage } from "#test/support/store-fixtures.ts";
import { createFakeHost, createVolumeLedger, type FakeHost, type VolumeLedger } from "./fake-host.ts";
import { completeHypervisor, withHardware } from "./hardware.ts";
import { createFaultyStore, type StoreFaults } from "./faulty-store.ts";
import type { SimulatedTarget } from "./simulated-backups.ts";
import { createSimulatedDaemon } from "./simulated-daemon.ts";
import { createSimulatedNode, type SimulatedNode, type SimulatedNodeOptions } from "./simulated-node.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";

const STEP_MS = 100;
/** Shorter than any lease. */
const QUORUM_STEP_MS = 5000;

export interface SimulatedCluster {
  readonly clock: ReturnType<typeof createManualClock>;
  readonly random: SeededRandom;
  readonly telemetry: MemoryTelemetry;
  readonly members: readonly ClusterMember[];
  /** Violations. Empty if the run was correct. */
  readonly violations: readonly string[];
  /** By VM: the number of its guest's last write. Hosts report a start without it. */
  readonly writes: Map<string, number>;
  readonly ledger: VolumeLedger;
  readonly store: KeyValueStore;
  /** Advances the time, and checks every step. */
  pass(durationMs: number): Promise<void>;
  /** The store gets a new leader. */
  electStoreLeader(): void;
  /** No node can read or write for this time, and no lease expires. */
  loseQuorum(durationMs: number): Promise<void>;
  /** A node whose daemon is ready. */
  serving(): SimulatedNode | undefined;
  end(): Promise<void>;
}

export interface ClusterMember {
  readonly id: string;
  readonly host: FakeHost;
  readonly node: SimulatedNode | undefined;
  /** Kills the daemon. Its guests continue to run until their deadline. */
  kill(): void;
  /** The machine loses its power. */
  crash(): void;
  start(): void;
  /** The network to the store is cut. */
  cutOff(durationMs: number): void;
  /** The wall clock jumps. */
  stepClock(byMs: number): void;
}

export async function createSimulatedCluster(options: {
  readonly seed: number;
  readonly nodes: number;
  readonly lostAnswers?: number;
  /** Default: nodes get no objects, and VMs cannot have volumes. */
  readonly hasVolumes?: boolean;
  /** Default: nodes have no backups. */
  readonly backupTarget?: SimulatedTarget;
  /** Of the first nodes. */
  readonly hypervisors?: readonly SimulatedNodeOptions["hypervisor"][];
}): Promise<SimulatedCluster> {
  const random = createSeededRandom(options.seed);
  const clock = createManualClock();
  const store = createMemoryKeyValueStore({ clock });
  const telemetry = createMemoryTelemetry({ now: () => clock.now() });
  const violations = new Set<string>();
  const writes = new Map<string, number>();
  const ledger = createVolumeLedger();
  const poweredOff = new Set<string>();
  await createImageRepository(store).create(anImage());

  function createMember(id: string, hypervisor: SimulatedNodeOptions["hypervisor"]): ClusterMember {
    const faults: StoreFaults = { outageUntilMs: 0, refusal: 0, lostAnswer: options.lostAnswers ?? 0 };
    const host = createFakeHost({
      writes,
      ledger,
      clock,
      random,
      faults: { launchFailure: 0, hangingBoot: 0, ignoredStop: 0, deafHypervisor: 0 },
      reach: (nodeId) =>
        poweredOff.has(nodeId) || clock.now() < faults.outageUntilMs
          ? undefined
          : members.find((member) => member.id === nodeId)?.host.simulated,
    });
    let clockOffsetMs = 0;
    const daemon = createSimulatedDaemon(clock, (current, starts) => {
      const own = current.clock(clock);
      const wall: Clock = { ...own, now: () => own.now() + clockOffsetMs };
      return createSimulatedNode({
        nodeId: id,
        ...(hypervisor === undefined ? {} : { hypervisor: completeHypervisor(hypervisor) }),
        instanceId: `${id}-${starts}`,
        store: createFaultyStore({ store, faults, clock, random, life: current }),
        runtime: hypervisor ? withHardware(host.runtimeFor(current), hypervisor) : host.runtimeFor(current),
        clock: wall,
        random: random.next,
        telemetry,
        hasVolumes: options.hasVolumes === true,
        backups: options.backupTarget && {
          target: options.backupTarget,
          find: (nodeId) =>
            clock.now() < faults.outageUntilMs
              ? undefined
              : members.find((member) => member.id === nodeId)?.node?.backups?.local,
        },
        peerNodes: {
          async *readVolume(address, file, signal) {
            await own.delay(random.between(0, 3000), signal);
            const from = members.find((member) => address.startsWith(`${member.id}:`))?.node;
            if (from === undefined || clock.now() < faults.outageUntilMs) throw new Error(`${address} is away`);
            yield* from.agent.readVolume(file);
          },
          async prepareMigration(vmId, { toNodeId, epoch }, state, signal) {
            await own.delay(random.between(0, 20), signal);
            const to = members.find((member) => member.id === toNodeId)?.node;
            if (to === undefined || clock.now() < faults.outageUntilMs) {
              throw new BlixardError("NODE_UNREACHABLE", `${toNodeId} does not answer`);
            }
            await unlessAborted(current.settle(to.agent.receiveGuest(vmId, epoch, state)), signal);
          },
          async appendLog(vmId, address, piece, signal) {
            await own.delay(random.between(0, 20), signal);
            const to = members.find((member) => address.startsWith(`${member.id}:`))?.node;
            if (to === undefined || clock.now() < faults.outageUntilMs) throw new Error(`${address} is away`);
            return current.settle(to.agent.appendLog(vmId, piece));
          },
          connect:
            (vmId, { toNodeId }) =>
            async (channel) => {
              const to = members.find((member) => member.id === toNodeId)?.node;
              if (to === undefined || clock.now() < faults.outageUntilMs) throw new Error(`${toNodeId} is away`);
              return current.settle(to.agent.openChannel(vmId, id, channel));
            },
        },
      });
    });

    return {
      id,
      host,
      get node() {
        return daemon.node;
      },
      kill: daemon.kill,
      crash() {
        daemon.kill();
        poweredOff.add(id);
        host.simulated.losePower();
      },
      start() {
        poweredOff.delete(id);
        daemon.start();
      },
      cutOff(durationMs) {
        faults.outageUntilMs = clock.now() + durationMs;
      },
      stepClock(byMs) {
        clockOffsetMs += byMs;
      },
    };
  }

  const members: readonly ClusterMember[] = Array.from({ length: options.nodes }, (_, index) =>
    createMember(`node-${index + 1}`, options.hypervisors?.[index]),
  );

  function look(): void {
    const hosts = new Map<string, string>();
    const written = members.flatMap(({ host }) => host.writtenVolumeIds);
    if (new Set(written).size < written.length) violations.add("two guests can write to one volume");
    for (const { id, host } of members) {
      for (const vmId of host.runningVmIds) {
        const other = hosts.get(vmId);
        if (other !== undefined) violations.add(`VM ${vmId} runs on ${other} and on ${id}`);
        hosts.set(vmId, id);
      }
      for (const violation of host.violations) violations.add(`${id}: ${violation}`);
    }
  }

  async function pass(durationMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += STEP_MS) {
      await clock.advance(STEP_MS);
      look();
    }
  }

  return {
    clock,
    random,
    telemetry,
    members,
    writes,
    ledger,
    store,
    get violations() {
      return [...violations];
    },
    pass,
    electStoreLeader: () => store.restartLeases(),
    async loseQuorum(durationMs) {
      for (const member of members) member.cutOff(durationMs);
      for (let passedMs = 0; passedMs < durationMs; passedMs += QUORUM_STEP_MS) {
        store.restartLeases();
        await pass(QUORUM_STEP_MS);
      }
      store.restartLeases();
    },
    serving: () => members.find((member) => member.node !== undefined)?.node,
    async end() {
      for (const member of members) member.kill();
      await nextTurn();
      await store.close();
    },
  };
}

/** Repeats the request with the same operation ID until a daemon responds. */
export async function ask<T>(cluster: SimulatedCluster, work: (node: SimulatedNode) => Promise<T>): Promise<T> {
  for (;;) {
    const node = cluster.serving();
    const limit = cluster.clock.delay(5000).then(() => undefined);
    try {
      const answer =
        node === undefined ? undefined : await Promise.race([work(node).then((value) => ({ value })), limit]);
      if (answer !== undefined) return answer.value;
    } catch (error) {
      if (!(error instanceof BlixardError) || error.fault === "user") throw error;
    }
    await cluster.clock.delay(500);
  }
}
