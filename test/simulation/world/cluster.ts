/** Simulated machines with one store and one network. Everything in it follows from a seed. */
import { onFailedAssertion } from "#base/assert.ts";
import { X509Certificate } from "node:crypto";
import type { Transport } from "@connectrpc/connect";
import type { Clock } from "#base/clock.ts";
import { isServer } from "#control/access/node-rights.ts";
import { grantsOf, hasKey } from "#model/access/access.ts";
import type { Principal } from "#model/access/principal.ts";
import type { NodeResources } from "#model/cluster/node.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type {
  HostEvent,
  SimulatedFault,
  SimulatedHostOptions,
  SimulatedWork,
} from "#runtime/simulated/simulated-host.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { createWatchCache, type WatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { restoreSnapshot } from "#store/snapshot-file.ts";
import type { Telemetry } from "#telemetry/port.ts";
import {
  createMemoryKeyValueStore,
  type MemoryKeyValueStore,
} from "#test/support/memory-store/memory-key-value-store.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createSeededRandom, type SeededRandom } from "#test/support/seeded-random.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { acceptLoss } from "#store/secret/change-key.ts";
import { type ClusterKeys, createKey, formatKeys } from "#store/secret/keyring.ts";
import { createMemoryKeyFile, createMemoryKeyring } from "#test/support/memory-keyring.ts";
import type { ApiListener, Credentials } from "./api-listener.ts";
import { createTransport } from "./api-transport.ts";
import type { SimulatedTargets } from "./archive.ts";
import type { SimulatedAuthority } from "./authority.ts";
import { API_PORT, type Surroundings } from "./daemon.ts";
import { addFirstRecords } from "./first-records.ts";
import { createHistory, type History } from "./history.ts";
import { computeCryptoInline } from "./inline-crypto.ts";
import { createMachine, type SimulatedMachine } from "./machine.ts";
import { createNetwork, type Network } from "./network.ts";
import { createProcess } from "./process.ts";
import { STORE } from "./remote-store.ts";
import { createScheduler, type Scheduler } from "./scheduler.ts";
import { shareDecodedRecords } from "./shared-records.ts";
import { vmDiskFault } from "#gen/telemetry/events.ts";

type ClusterStore = KeyValueStore & Pick<MemoryKeyValueStore, "restartLeases">;

export interface ClusterOptions extends Pick<Surroundings, "reportsBrokenWatches"> {
  readonly seed: number;
  /** They are named node-1, node-2 and so on. */
  readonly nodes: number;
  /** The first nodes are servers. Default: all. */
  readonly servers?: number;
  /** A real store needs a scheduler with real time. Default: both are simulated. */
  readonly store?: ClusterStore;
  readonly scheduler?: Scheduler;
  readonly telemetry?: Telemetry;
  /** Each node has this much. */
  readonly capacity?: NodeResources;
  readonly hosts?: Pick<SimulatedHostOptions, "durationOf" | "isSilent" | "refusesMemory" | "refusesPlan">;
  readonly wrapRuntime?: (runtime: Runtime, nodeId: string) => Runtime;
  readonly onLine?: ((line: string) => void) | undefined;
}

export interface SimulatedCluster {
  readonly scheduler: Scheduler;
  readonly random: SeededRandom;
  readonly history: History;
  readonly network: Network<ApiListener>;
  readonly targets: SimulatedTargets;
  readonly authority: SimulatedAuthority;
  readonly receivers: Surroundings["receivers"];
  readonly storeMembers: Surroundings["storeMembers"];
  readonly machines: readonly SimulatedMachine[];
  readonly store: ClusterStore;
  /** The store has gone back to a snapshot, so it has forgotten requests that it had confirmed. */
  readonly wasRecovered: boolean;
  /** The store has gone back to a snapshot in which this VM had another node, or none. */
  readonly hasForgottenMove: (vmId: string) => boolean;
  /** The users' clock, which is always right. */
  readonly clock: Clock;
  /** The probability of each fault of hosts. */
  readonly hostFaults: Partial<Record<SimulatedFault, number>>;
  /** Listeners for the events of hosts, and for changes of the store. */
  readonly observers: Set<ClusterObserver>;
  /** The store as it is now. No fault delays this view. */
  view(): StoreView;
  /** Calls the API of a node as a user. */
  transportTo(nodeId: string, credentials: Credentials): Transport;
  /** Does what `cluster recover` does with this snapshot. No server may run. @param keys what others open is lost */
  recoverStore(snapshot: readonly Uint8Array[], keys?: ClusterKeys): Promise<void>;
}

export interface ClusterObserver {
  onHostEvent?(machine: SimulatedMachine, event: HostEvent): void;
  /** @param vmIds the VMs that have changed */
  onStoreChanged?(vmIds: Iterable<string>): void;
}

/** The cluster knows these two users without a login. */
export const ADMIN = { kind: "user", certificate: Buffer.from("admin") } as const satisfies Credentials;
export const OPERATOR = { kind: "user", certificate: Buffer.from("ada") } as const satisfies Credentials;
/** Users have this name on the network. */
export const USERS = "users";
const CAPACITY: NodeResources = { vcpus: 16, memoryBytes: 2 ** 33, diskBytes: 2 ** 36 };
const LONGEST_MS: Readonly<Record<SimulatedWork, number>> = {
  call: 20,
  file: 50,
  launch: 200,
  boot: 3000,
  shutdown: 2000,
  transfer: 5000,
};

/** Its machines are on, and their daemons have not started yet. */
export async function createSimulatedCluster(options: ClusterOptions): Promise<SimulatedCluster> {
  await computeCryptoInline();
  shareDecodedRecords();
  const scheduler = options.scheduler ?? createScheduler();
  const random = createSeededRandom(options.seed);
  const history = createHistory(scheduler, options.onLine);
  onFailedAssertion(({ message }) => history.violate(message));
  const network = createNetwork<ApiListener>(scheduler, random);
  const users = createProcess(scheduler, { machine: USERS });
  const { clock } = users;
  const ids = Array.from({ length: options.nodes }, (_, index) => `node-${index + 1}`);
  const serverIds = ids.slice(0, options.servers);
  const observers = new Set<ClusterObserver>();
  const hostFaults: SimulatedCluster["hostFaults"] = {};
  // The operator of an external store copies the first key to each server.
  const firstKey = formatKeys(new Map([createKey()]));
  const keyFiles = new Map(serverIds.map((id) => [id, createMemoryKeyFile(firstKey)]));
  const keyring = createMemoryKeyring(async function* () {
    for (const file of keyFiles.values()) yield file.read();
  });
  let wasRecovered = false;
  const forgottenMoves = new Set<string>();
  let store = options.store ?? createMemoryKeyValueStore({ clock });
  await scheduler.run(addFirstRecords(store));
  let cache = await scheduler.run(watchStore(createSealingStore(store, keyring), clock, observers));
  const surroundings: Surroundings = {
    scheduler,
    network,
    random,
    get store() {
      return store;
    },
    targets: {
      places: new Map(),
      fault: undefined,
      durationOf: (work) => random.between(1, work === "transfer" ? 15_000 : 300),
      begunWrites: 0,
      rot: [],
      scrubbedShares: [],
      onWritten: () => undefined,
    },
    authority: {
      fault: undefined,
      lifetimeMs: 300_000,
      orders: [],
      async validate(challenges, signal) {
        const planes = machines.flatMap(({ daemon }) => daemon?.networks ?? []);
        return planes.length === 0 ? "no node runs" : random.pick(planes).probeChallenges(challenges, signal);
      },
    },
    receivers: { attempts: [], answer: () => ({ kind: "sent" }) },
    storeMembers: [],
    firstServers: serverIds.map((id) => `${id}:${API_PORT}`),
    telemetry: options.telemetry,
    reportsBrokenWatches: options.reportsBrokenWatches,
    identify: (credentials, view = cache.snapshot()) => identify(credentials, view, clock.now()),
    onLog: (nodeId, line) => recordLog(history, nodeId, line),
  };
  const machines: readonly SimulatedMachine[] = ids.map((id, index) => {
    const machine = createMachine(surroundings, history, {
      id,
      ipAddress: `10.0.0.${index + 1}`,
      isServer: serverIds.includes(id),
      keyFile: keyFiles.get(id) ?? createMemoryKeyFile(),
      capacity: options.capacity ?? CAPACITY,
      others: [...ids, STORE, USERS],
      wrapRuntime: (runtime) => options.wrapRuntime?.(runtime, id) ?? runtime,
      host: {
        durationOf: (work) => random.between(1, LONGEST_MS[work]),
        happens: (fault) => random.chance(hostFaults[fault] ?? 0),
        reach: (nodeId) => (network.isLinked(id, nodeId) ? machines[ids.indexOf(nodeId)]?.host : undefined),
        sendTo: (nodeId) => (network.carries(id, nodeId) ? machines[ids.indexOf(nodeId)]?.host : undefined),
        onEvent(event) {
          for (const observer of observers) observer.onHostEvent?.(machine, event);
        },
        ...options.hosts,
      },
    });
    return machine;
  });

  return {
    scheduler,
    random,
    history,
    network,
    targets: surroundings.targets,
    authority: surroundings.authority,
    receivers: surroundings.receivers,
    storeMembers: surroundings.storeMembers,
    machines,
    get store() {
      return store;
    },
    get wasRecovered() {
      return wasRecovered;
    },
    hasForgottenMove: (vmId) => forgottenMoves.has(vmId),
    clock,
    hostFaults,
    observers,
    view: () => cache.snapshot(),
    transportTo: (to, credentials) =>
      createTransport({ scheduler, network, credentials, from: users, to, silenceMs: 15_000 }),
    async recoverStore(snapshot, keys) {
      wasRecovered = true;
      const recovered = createMemoryKeyValueStore({ clock });
      await restoreSnapshot(
        recovered,
        (async function* () {
          yield* snapshot;
        })(),
      );
      if (keys !== undefined) await acceptLoss(recovered, keys);
      await createPlacementRepository(createSealingStore(recovered, keyring)).distrustAll({
        reason: "the cluster was recovered",
        timeMs: clock.now(),
      });
      const before = new Map(cache.snapshot().placements);
      await cache.stop();
      store = recovered;
      cache = await watchStore(createSealingStore(store, keyring), clock, observers);
      const after = cache.snapshot().placements;
      for (const vmId of new Set([...before.keys(), ...after.keys()]))
        if (before.get(vmId)?.value.epoch !== after.get(vmId)?.value.epoch) forgottenMoves.add(vmId);
    },
  };
}

/** No node can read or write, and no lease expires, until the result is called. */
export function loseQuorum(cluster: SimulatedCluster): () => void {
  const { network, scheduler, machines } = cluster;
  const nodeIds = machines.map(({ id }) => id);
  const heal = network.cut([STORE], nodeIds);
  let timer = scheduler.after(0, function keepLeases(): void {
    cluster.store.restartLeases();
    timer = scheduler.after(1000, keepLeases);
  });
  return () => {
    timer.cancel();
    heal();
  };
}

async function watchStore(
  store: KeyValueStore,
  clock: Clock,
  observers: ReadonlySet<ClusterObserver>,
): Promise<WatchCache> {
  const { tasks, logger } = createMemoryTelemetry();
  const cache = createWatchCache({ store, clock, tasks, logger, random: () => 0 });
  await cache.start();
  tasks.run({ name: "store_follower" }, async () => {
    for await (const { everything, vmIds } of cache.subscribe(new AbortController().signal)) {
      for (const observer of observers) observer.onStoreChanged?.(everything ? cache.snapshot().intents.keys() : vmIds);
    }
  });
  return cache;
}

/** A real node finds the same in certificates. An agent asks a server for it. */
function identify(credentials: Credentials, view: StoreView, nowMs: number): Principal {
  if (credentials.kind === "anonymous") return credentials;
  if (credentials.kind === "node") return { ...credentials, isServer: isServer(view, credentials.nodeId, nowMs) };
  if (credentials.certificate.equals(ADMIN.certificate)) return { kind: "user", name: "admin", role: "admin" };
  if (credentials.certificate.equals(OPERATOR.certificate)) return { kind: "user", name: "ada", role: "operator" };
  const fingerprint = fingerprintOf(new X509Certificate(credentials.certificate).publicKey);
  const user = view.users.values().find((each) => hasKey(each, fingerprint));
  return user === undefined ? { kind: "anonymous" } : { kind: "user", name: user.name, ...grantsOf(user) };
}

/** These errors of hosts can end a guest or a copy, which an operator must see. */
const HOST_ERRORS = /^(HYPERVISOR_|GUARDIAN_|DISK_)/;

/** Other faults are no reason for an error in the log: what is normal or is retried is at most a warning. */
function recordLog(history: History, nodeId: string, line: string): void {
  const {
    level,
    message,
    event_name: event,
    "error.type": code = "",
    "exception.message": cause,
  } = JSON.parse(line) as Record<string, string>;
  const isOfHost = HOST_ERRORS.test(code) || event === vmDiskFault.name;
  if (level === "error" && !isOfHost) history.violate(`${nodeId} has logged an error: ${line}`);
  else if (level !== "info")
    history.record("detail", `${nodeId} warns: ${message}${cause === undefined ? "" : ` (${cause})`}`);
}
