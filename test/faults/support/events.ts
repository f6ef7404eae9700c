/** Carries out the events of a plan: faults, releases, backups and drains. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { DesiredVmState, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { isLost } from "#test/cluster/support/healthy-guests.ts";
import { listHypervisors } from "#test/cluster/support/hypervisors.ts";
import type { ClusterMachine, TestCluster } from "#test/cluster/support/test-cluster.ts";
import { createSeededRandom, type SeededRandom } from "#test/support/seeded-random.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { EventKind, PlannedEvent, Role } from "./plan-events.ts";
import type { Scene } from "./scene.ts";

interface Turn extends Scene {
  /** The node that has the role of the event. */
  readonly machine: ClusterMachine;
  readonly random: SeededRandom;
}

type Work = () => Promise<void>;

const OPERATIONS_PER_USER = 2;
/** These take longer than any lease lasts. */
const ORDERS_WITHOUT_QUORUM = 60;
const BALLAST_BYTES = 32 * 1024;

/** Each resolves when its fault is repaired. */
const EVENTS: Readonly<Record<EventKind, (turn: Turn) => Promise<unknown>>> = {
  "loses its power": (turn) => lose(turn, (work) => withoutPower(turn, work)),
  "is cut off": (turn) => disconnect(turn, () => turn.cluster.isolate(turn.machine)),
  "hears the others, but cannot send": (turn) =>
    disconnect(turn, async ({ network }, own, others) => {
      for (const other of others) await network.lose(own, other);
    }),
  "sends, but hears nothing": (turn) =>
    disconnect(turn, async ({ network }, own, others) => {
      for (const other of others) await network.lose(other, own);
    }),
  "has its outgoing calls dropped": (turn) =>
    silenceDaemon(turn, async (work) => {
      await turn.cluster.network.loseCalls(turn.machine.number);
      await work();
      await turn.cluster.network.heal();
    }),

  async freezes(turn) {
    await lose(turn, (work) => {
      turn.hypervisors.suspended.add(turn.machine);
      return turn.machine.suspend(work);
    });
    turn.standstills.push(...turn.outages.slice(-1));
    turn.hypervisors.suspended.clear();
  },

  "has a daemon that hangs": (turn) =>
    silenceDaemon(turn, async (work) => {
      const { daemonPid } = turn.machine.node;
      process.kill(daemonPid, "SIGSTOP");
      await work().finally(() => process.kill(daemonPid, "SIGCONT"));
    }),

  "has its daemon killed": (turn) => amidOperations(turn, () => killDaemon(turn.machine)),

  "restarts its daemon": (turn) =>
    amidOperations(turn, async () => {
      await turn.machine.node.endDaemon();
      await turn.machine.start();
    }),

  "has its member killed, and another node its daemon": (turn) =>
    amidOperations(turn, async () => {
      await turn.machine.signalMember("SIGKILL");
      await killDaemon(turn.random.pick(turn.cluster.others(turn.machine)));
    }),

  async "has its guardian killed"(turn) {
    await turn.releases.waitForJob();
    await endGuests(turn, undefined, () => turn.machine.signalGuardian("SIGKILL"));
  },

  async "has a guest killed"(turn) {
    await turn.probes.move("roamer", turn.machine);
    const pid = await turn.probes.hypervisorOf("roamer");
    await endGuests(turn, "roamer", async () => void process.kill(pid, "SIGKILL"));
  },

  "has no space for its member": fillMemberDisk,

  async "has a slow line"(turn) {
    const { cluster, machine } = turn;
    const startTimeMs = Date.now();
    await cluster.network.slowDown(machine.number);
    await allGoOn(turn);
    await cluster.network.heal();
    await cluster.waitForReturn(machine);
    turn.outages.push({ nodeId: machine.id, startTimeMs, endTimeMs: Date.now() });
  },

  "is drained with its data": drain,
  "is drained": drain,

  "gets two VMs that talk to each other, and gives them back"({ cluster, machine, probes, random }) {
    const others = cluster.others(machine);
    return probes.keepConnection([
      () => probes.gatherOn(machine),
      () => probes.move("held", random.pick(others)),
      () => probes.move("roamer", random.pick(others)),
    ]);
  },

  async "every machine loses one packet of twenty"(turn) {
    for (const { number } of turn.cluster.machines) await turn.cluster.network.loseSome(number);
    await allGoOn(turn);
    await turn.cluster.network.heal();
  },

  "the store loses its quorum": loseQuorum,

  "a backup is made": ({ service }) => service.blixard("backup create db --target offsite --wait"),
  "a good release begins": ({ releases }) => releases.start("good"),

  async "a bad release goes back"({ releases }) {
    await releases.start("bad");
    await releases.finish();
  },
};

/** @param announce gets the node that has the role, before anything happens to it */
export async function runEvent(
  scene: Scene,
  { kind, role, seed }: PlannedEvent,
  announce: (nodeId: string | undefined) => void,
): Promise<void> {
  const random = createSeededRandom(seed);
  const machine = random.pick(role === undefined ? scene.cluster.machines : await findMachines(scene, role));
  announce(role && machine.id);
  await EVENTS[kind]({ ...scene, machine, random });
}

async function findMachines({ cluster, service }: Scene, role: Role): Promise<readonly ClusterMachine[]> {
  const vms = (await service.listVms()).filter(({ status }) => status?.state === VmState.RUNNING);
  const db = vms.find(({ name }) => name === "db");
  const servers = await cluster.servers();
  const [leader, storeLeader] = [await cluster.leader(), await cluster.consensusLeader()];
  const hasRole: Readonly<Record<Role, (machine: ClusterMachine) => boolean>> = {
    "the database's node": ({ id }) => id === db?.status?.nodeId,
    "the node with the database's copy": ({ id }) => id === db?.diskCopy?.nodeId,
    "a web VM's node": ({ id }) => vms.some(({ name, status }) => name.startsWith("web-") && status?.nodeId === id),
    "the leader": (machine) => machine === leader,
    "the store's leader": (machine) => machine === storeLeader,
    "a server": (machine) => servers.includes(machine),
    "an agent": (machine) => !servers.includes(machine),
  };
  return cluster.machines.filter(hasRole[role]);
}

/** The fault meets requests that are on their way. */
async function amidOperations({ users }: Turn, fault: () => Promise<unknown>): Promise<void> {
  await Promise.all([users.operate(OPERATIONS_PER_USER), fault()]);
}

async function allGoOn({ users, service }: Turn): Promise<void> {
  await Promise.all([users.operate(OPERATIONS_PER_USER), service.takesOrders()]);
}

/** The machine stays away until all works without it. Only its own guests may end, and none that waits for it. */
async function lose(turn: Turn, during: (work: Work) => Promise<void>): Promise<void> {
  const { cluster, machine, probes } = turn;
  const witness = turn.random.pick(cluster.others(machine));
  await probes.gatherOn(machine);
  const [startTimeMs, logLength] = [Date.now(), machine.node.output.length];
  await during(async () => {
    await amidOperations(turn, () => isLost(cluster, machine));
    await probes.running("roamer", witness, (nodeId) => nodeId !== machine.id);
    await turn.service.takesOrders();
  });
  await cluster.waitForReturn(machine);
  assert.equal((await probes.hostOf("held")).id, machine.id, "a VM that must wait for its node has left it");
  assert.notEqual((await probes.hostOf("roamer")).id, machine.id, "a node that returns has taken a VM back");
  await waitFor(`${machine.id} to end the guests that were replaced`, () => hasOnlyOwnGuests(turn));
  await probes.hypervisorOf("roamer");
  await probes.reachNewestGuest();
  const log = machine.node.output.slice(logLength);
  assert.doesNotMatch(log, /VM held (ended: fenced|is frozen)/, "a VM that must wait for its node has lost a lease");
  turn.outages.push({ nodeId: machine.id, startTimeMs, endTimeMs: Date.now() });
}

async function hasOnlyOwnGuests({ machine, service }: Turn): Promise<boolean> {
  const vms = [...(await machine.vms()), ...(await service.listVms())];
  const own = vms.filter(
    ({ status, desiredState }) => status?.nodeId === machine.id && desiredState !== DesiredVmState.DELETED,
  );
  const pids = await machine.hypervisorPids();
  return (await listHypervisors()).every(({ pid, vmId }) => !pids.includes(pid) || own.some(({ id }) => id === vmId));
}

/** The machine still answers, so its guests stay and run on. No outage explains the end of one. */
async function silenceDaemon(turn: Turn, during: (work: Work) => Promise<void>): Promise<void> {
  const { cluster, machine, probes } = turn;
  await probes.gatherOn(machine);
  const pid = await probes.hypervisorOf("roamer");
  await withoutFreezes(turn, async () => {
    await during(async () => {
      await amidOperations(turn, () => isLost(cluster, machine));
      await turn.service.takesOrders();
    });
    await cluster.waitForReturn(machine);
  });
  assert.equal(await probes.hypervisorOf("roamer"), pid, "a guest has left a machine that answered");
}

async function loseQuorum(turn: Turn): Promise<void> {
  const { cluster, service, random } = turn;
  const servers = await cluster.servers();
  const spared = random.pick(servers);
  const stopped = servers.filter((server) => server !== spared);
  const before = service.countOrders().total;
  await withoutFreezes(turn, async () => {
    for (const server of stopped) await server.signalMember("SIGSTOP");
    await service.takesOrders(ORDERS_WITHOUT_QUORUM);
    assert.deepEqual(service.countOrders(before).failures, [], "orders have failed without the store");
    for (const server of stopped) await server.signalMember("SIGCONT");
    await cluster.waitForVoters();
  });
}

async function withoutFreezes({ cluster }: Turn, work: Work): Promise<void> {
  const lengths = cluster.machines.map(({ node }) => node.output.length);
  await work();
  for (const [index, { id, node }] of cluster.machines.entries())
    assert.equal(
      /VM \S+ is frozen/.exec(node.output.slice(lengths[index]))?.[0],
      undefined,
      `${id} has frozen a guest`,
    );
}

function disconnect(
  turn: Turn,
  drop: (cluster: TestCluster, own: number, others: readonly number[]) => Promise<void>,
): Promise<void> {
  const { cluster, machine } = turn;
  const others = cluster.others(machine).map(({ number }) => number);
  return lose(turn, async (work) => {
    await drop(cluster, machine.number, others);
    await work();
    await cluster.network.heal();
  });
}

async function withoutPower({ machine }: Turn, work: Work): Promise<void> {
  await machine.crash();
  await work();
  await machine.start();
}

async function drain(turn: Turn): Promise<void> {
  await amidOperations(turn, () => turn.service.blixard(`node drain ${turn.machine.id} --wait`));
  await turn.service.blixard(`node uncordon ${turn.machine.id}`);
}

async function killDaemon(machine: ClusterMachine): Promise<void> {
  await machine.killDaemon();
  await machine.start();
}

/** Waits until the node has reported the end of this guest, or of all its guests. */
async function endGuests(turn: Turn, vm: string | undefined, kill: Work): Promise<void> {
  const { machine, service } = turn;
  /** A VM that has started again has another last exit. */
  async function listRunning(): Promise<Set<string>> {
    const running = [...(await machine.vms()), ...(await service.listVms())].filter(
      ({ name, status }) => status?.nodeId === machine.id && status.state === VmState.RUNNING && (vm ?? name) === name,
    );
    return new Set(running.map(({ id, status }) => `${id} ${status?.lastExit?.time?.seconds}`));
  }
  const before = await listRunning();
  const startTimeMs = Date.now();
  await amidOperations(turn, kill);
  await waitFor("the node to report the end", async () => (await listRunning()).isDisjointFrom(before));
  turn.outages.push({ nodeId: machine.id, ...(vm === undefined ? {} : { vm }), startTimeMs, endTimeMs: Date.now() });
}

async function fillMemberDisk(turn: Turn): Promise<void> {
  const { cluster, machine } = turn;
  const logLength = machine.node.output.length;
  const hasLogged = (text: string): boolean => machine.node.output.includes(text, logLength);
  const { node } = turn.random.pick(cluster.others(machine));
  const ballast = join(node.directory, "ballast");
  await writeFile(ballast, randomBytes(BALLAST_BYTES));
  await machine.withFullMemberDisk(async () => {
    // The member notices only when the store outgrows the pages that it has. A write may fail at that moment.
    await waitFor(`${machine.id} to use another member`, async () => {
      const name = `ballast-${randomBytes(4).toString("hex")}`;
      await node
        .json(["secret", "create", name, "--from-file", ballast])
        .then(() => node.json(["secret", "delete", name]))
        .catch(() => undefined);
      return hasLogged("the node uses the member of");
    });
    await allGoOn(turn);
  });
  await waitFor(`${machine.id} to use its own member`, () => hasLogged("uses its own consensus member again"));
}
