/**
 * Nodes with real data planes in a lab (network-lab.ts). The scene takes the place of the cluster: it tells the planes
 * what it wants. Namespaces take the place of guests.
 */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type {
  EdgeCertificate,
  NetworkMember,
  NetworkPeer,
  NetworkRoute,
  NetworkRule,
  NetworkService,
  PrivateNetwork,
  ServicePort,
} from "#model/network/network.ts";
import { NETWORK_MTU } from "#model/network/mtu.ts";
import { createNetworkPlane, type NetworkPlaneOptions } from "#network/create-network-plane.ts";
import { tapNameOf } from "#network/guest-interface.ts";
import type { PlaneWithTaps } from "#network/guest-taps.ts";
import type { NetworkChange } from "#network/network-plane.ts";
import { dropRoute, setRoute } from "#network/plan/plan-members.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "./memory-telemetry.ts";
import { createNetworkLab, ipIn, type LabNamespace, labTools, type NetworkLab, plugGuest } from "./network-lab.ts";
import { waitFor } from "./wait-for.ts";

export const TUNNEL_PORT = 7001;
/** A node solves a passing problem within this time. */
const PROBLEM_PATIENCE_MS = 45_000;

export interface SceneNode {
  readonly id: string;
  readonly machine: LabNamespace & { readonly address: string };
  readonly runDir: string;
  readonly telemetry: MemoryTelemetry;
  plane: PlaneWithTaps;
  /** It hears nothing from the cluster until `reconnect`. */
  isCutOff: boolean;
  /** The next plane gets these options. */
  overrides: Partial<NetworkPlaneOptions>;
  /** Starts another plane, as a new daemon does. @param meanwhile runs while there is none */
  restart(meanwhile?: () => Promise<void>): Promise<void>;
  /** Gets everything. */
  reconnect(): Promise<void>;
}

export interface SceneGuest extends LabNamespace {
  readonly id: string;
  readonly address: string;
  node: SceneNode;
  /** The namespace of its network on its node. It names a descriptor that a restart of the node closes. */
  routerPath: string;
}

type Tables = {
  networks: PrivateNetwork;
  members: NetworkMember;
  rules: NetworkRule;
  services: NetworkService;
  routes: NetworkRoute;
  certificates: EdgeCertificate;
};
type SceneChange = { readonly [Table in keyof Tables]?: Readonly<Record<string, Tables[Table] | undefined>> };

export interface NetworkScene extends AsyncDisposable {
  readonly lab: NetworkLab;
  readonly nodes: readonly SceneNode[];
  /** What the nodes have registered. */
  endpoints(): Iterable<NetworkPeer>;
  /** Resolves when every node that is not cut off has applied it. */
  change(change: SceneChange): Promise<void>;
  /** For what needs working networks. @throws with the problems that nodes report, if these last */
  waitFor<T>(what: string, condition: () => T | Promise<T>): Promise<Exclude<T, false | undefined>>;
  changeMember(id: string, values: Partial<NetworkMember>): Promise<void>;
  setHealthy(node: SceneNode, isHealthy: boolean | "lost"): Promise<void>;
  /** The others forget it. It hears nothing of that, and goes on. */
  removeNode(node: SceneNode): Promise<void>;
  /** A running guest, which serves TCP and UDP at port 80. Its ID is its name. */
  addGuest(name: string, node: SceneNode, values: Partial<NetworkMember> & { address: string }): Promise<SceneGuest>;
  /** Gives the guest a new interface on its node, as a boot does. */
  plug(guest: SceneGuest): Promise<void>;
  /** In the order of a migration. @param beforeDecision false: the migration is called off */
  move(guest: SceneGuest, to: SceneNode, beforeDecision?: () => Promise<boolean>): Promise<void>;
}

export function aNetwork(values: Partial<PrivateNetwork> = {}): PrivateNetwork {
  const { id = "shop" } = values;
  return {
    id,
    name: id,
    project: "default",
    range: "10.9.0.0/16",
    tunnelId: 1,
    egress: false,
    egressRanges: [],
    isEncrypted: false,
    mtuBytes: NETWORK_MTU.default,
    ...values,
  };
}

export function aMember(id: string, values: Partial<NetworkMember> & { address: string }): NetworkMember {
  const unplaced = { nodeId: undefined, nextNodeId: undefined, epoch: 1 };
  return { id, name: id, networkId: "shop", labels: {}, serviceIds: [], ...unplaced, ...values };
}

/** Without `ports`, it has one port, which takes its settings from `values`. */
export function aService(
  id: string,
  values: Partial<NetworkService & ServicePort> & { address: string },
): NetworkService {
  const { protocol = "tcp", port = 8080, targetPort = 80, published, ...rest } = values;
  return {
    id,
    name: id,
    networkId: "shop",
    selector: [],
    ports: [{ protocol, port, targetPort, published }],
    floatingAddress: undefined,
    sendsProxyHeader: false,
    check: undefined,
    drainTimeoutMs: 30_000,
    ...rest,
  };
}

export function aRoute(id: string, values: Partial<NetworkRoute> & { host: string; serviceId: string }): NetworkRoute {
  return {
    id,
    name: id,
    networkId: "shop",
    project: "default",
    path: "/",
    targetPort: 80,
    protocol: "http1",
    certificateId: undefined,
    floatingAddress: undefined,
    timeoutMs: 60_000,
    samplingRatio: 0,
    ...values,
  };
}

export async function createNetworkScene(
  nodeCount: number,
  { isOnLoopback = false, ...options }: Partial<NetworkPlaneOptions> & { readonly isOnLoopback?: boolean } = {},
  startEdge?: (machinePath: string, node: { nodeId: string; runDir: string }) => NetworkPlaneOptions["edge"],
): Promise<NetworkScene> {
  await using all = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), "blixard-networks-"));
  all.defer(() => rm(directory, { recursive: true }));
  const lab = all.use(await createNetworkLab());
  const state = {
    networks: new Map<string, PrivateNetwork>(),
    members: new Map<string, NetworkMember>(),
    rules: new Map<string, NetworkRule>(),
    services: new Map<string, NetworkService>(),
    routes: new Map<string, NetworkRoute>(),
    certificates: new Map<string, EdgeCertificate>(),
    peers: new Map<string, NetworkPeer>(),
  };

  async function tell(node: SceneNode, change: NetworkChange): Promise<void> {
    node.plane.update(change);
    for (const id of state.networks.keys()) await node.plane.inspect(id);
  }

  const sharedMachine = isOnLoopback ? await lab.addMachine(1) : undefined;

  async function addNode(number: number): Promise<SceneNode> {
    const id = `node-${number}`;
    const machine = sharedMachine ?? (await lab.addMachine(number));
    const [address, port] = isOnLoopback ? ["127.0.0.1", TUNNEL_PORT + 10 * number] : [machine.address, TUNNEL_PORT];
    const runDir = join(directory, id);
    await mkdir(runDir);
    const telemetry = createMemoryTelemetry();
    async function startPlane(overrides: SceneNode["overrides"] = {}): Promise<PlaneWithTaps> {
      const edge = startEdge?.(machine.path, { nodeId: id, runDir });
      const plane = createNetworkPlane({
        httpAddress: { host: "0.0.0.0", port: 80 },
        ...{ nodeId: id, dataDir: runDir, runDir, edge, tools: labTools, isRoot: true, telemetry },
        tunnel: { address, vxlan: port, wireGuard: port + 1 },
        limits: { maxConnections: 1_024, maxConnectionRate: 5_000 },
        hostNamespacePath: machine.path,
        clock: createSystemClock(),
        random: Math.random,
        ...options,
        ...overrides,
      });
      const support = await plane.start();
      assert.ok(support.kind === "supported", JSON.stringify(support));
      state.peers.set(id, { ...support.endpoint, id, isHealthy: true, hostAddresses: [machine.address] });
      return plane;
    }
    const node: SceneNode = {
      ...{ id, machine, runDir, telemetry, plane: await startPlane(), isCutOff: false, overrides: {} },
      async restart(meanwhile) {
        await node.plane.stop();
        try {
          await meanwhile?.();
        } finally {
          // The tests after one that fails would wait for this node until their limit.
          node.plane = await startPlane(node.overrides);
          if (!node.isCutOff) await node.reconnect();
        }
      },
      async reconnect() {
        node.isCutOff = false;
        await tell(node, { ...state, isComplete: true });
      },
    };
    all.defer(async () => {
      node.plane.update({ ...changeOf({}), isComplete: true });
      await node.plane.stop();
    });
    return node;
  }

  const nodes = await Promise.all(Array.from({ length: nodeCount }, (_, index) => addNode(index + 1)));
  await Promise.all(nodes.map((node) => node.reconnect()));

  async function change(wanted: SceneChange): Promise<void> {
    for (const [table, values] of Object.entries(wanted)) {
      const kept: Map<string, unknown> = state[table as keyof Tables];
      for (const [id, value] of Object.entries(values))
        void (value === undefined ? kept.delete(id) : kept.set(id, value));
    }
    await Promise.all(nodes.filter(({ isCutOff }) => !isCutOff).map((node) => tell(node, changeOf(wanted))));
  }

  async function changeMember(id: string, values: Partial<NetworkMember>): Promise<void> {
    await change({ members: { [id]: { ...(state.members.get(id) ?? assert.fail(`no member ${id}`)), ...values } } });
  }

  const { signal } = new AbortController();

  async function plug(guest: SceneGuest): Promise<void> {
    const { guests } = guest.node.plane;
    const { range = "" } = state.networks.get(state.members.get(guest.id)?.networkId ?? "") ?? {};
    const { namespacePath, mtuBytes } = await guests.prepare(guest.id, signal);
    guest.routerPath = namespacePath;
    await plugGuest(guest, { ...guest, range, mtuBytes }, guest.routerPath);
    await guests.connect(guest.id);
  }

  async function move(guest: SceneGuest, to: SceneNode, beforeDecision?: () => Promise<boolean>): Promise<void> {
    const { id, node: from } = guest;
    await changeMember(id, { nextNodeId: to.id });
    const { namespacePath: routerPath } = await to.plane.guests.prepare(id, signal);
    const connections = await from.plane.guests.saveConnections(id);
    if ((await beforeDecision?.()) === false) {
      await Promise.all([changeMember(id, { nextNodeId: undefined }), to.plane.guests.remove(id)]);
      return;
    }
    // It arrives down, so the guest is silent until it is connected. A real tap would stay behind for a moment.
    const name = tapNameOf(id);
    const leave = [setRoute(dropRoute(guest.address)), `link set dev ${name} netns ${routerPath}`];
    await ipIn(guest.routerPath, ...leave, `tuntap add dev ${name} mode tap`);
    await Promise.all([
      to.plane.guests.connect(id, connections),
      changeMember(id, { nodeId: to.id, nextNodeId: undefined }),
    ]);
    await from.plane.guests.remove(id);
    Object.assign(guest, { node: to, routerPath });
  }

  const kept = all.move();
  return {
    ...{ lab, nodes, change, changeMember, plug, move },
    endpoints: () => state.peers.values(),
    waitFor: (what, condition) => waitUnlessBroken(what, condition, () => readProblems(nodes, state.networks)),
    async setHealthy({ id }, health) {
      const verdict = { isHealthy: health === true, isLost: health === "lost" };
      state.peers.set(id, { ...(state.peers.get(id) ?? assert.fail()), ...verdict });
      await Promise.all(nodes.filter(({ isCutOff }) => !isCutOff).map((node) => node.reconnect()));
    },
    async removeNode(node) {
      node.isCutOff = true;
      state.peers.delete(node.id);
      await Promise.all(nodes.filter(({ isCutOff }) => !isCutOff).map((other) => other.reconnect()));
    },
    async addGuest(name, node, values) {
      const guest = { ...(await lab.addNamespace()), id: name, address: values.address, node, routerPath: "" };
      await guest.call("serve", { name, port: 80 });
      await change({ members: { [name]: aMember(name, { nodeId: node.id, ...values }) } });
      await plug(guest);
      return guest;
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

function changeOf({ networks, members, rules, services, routes, certificates }: SceneChange): NetworkChange {
  const mapOf = <Value>(values: Readonly<Record<string, Value>> = {}) => new Map(Object.entries(values));
  const tables = { networks: mapOf(networks), members: mapOf(members), rules: mapOf(rules), services: mapOf(services) };
  return { ...tables, routes: mapOf(routes), certificates: mapOf(certificates), peers: new Map(), isComplete: false };
}

async function readProblems(nodes: readonly SceneNode[], networks: ReadonlyMap<string, unknown>): Promise<string[]> {
  const problems: string[] = [];
  for (const node of nodes) {
    for (const id of networks.keys()) {
      for (const problem of (await node.plane.inspect(id))?.problems ?? []) problems.push(`${node.id}: ${problem}`);
    }
  }
  return problems;
}

function waitUnlessBroken<T>(
  what: string,
  condition: () => T | Promise<T>,
  problemsNow: () => Promise<readonly string[]>,
): Promise<Exclude<T, false | undefined>> {
  const patientUntilMs = performance.now() + PROBLEM_PATIENCE_MS;
  return waitFor<T>(what, async () => {
    const value = await condition();
    if ((value !== false && value !== undefined) || performance.now() < patientUntilMs) return value;
    const problems = await problemsNow();
    assert.ok(problems.length === 0, `waited in vain for ${what}:\n${problems.join("\n")}`);
    return value;
  });
}
