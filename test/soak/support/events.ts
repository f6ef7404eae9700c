/** What happens to the service during the soak: faults, releases, backups and drains. */
import assert from "node:assert/strict";
import { GroupService, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { isLost } from "#test/cluster/support/healthy-guests.ts";
import type { ClusterMachine, TestCluster } from "#test/cluster/support/test-cluster.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { Outage, StartedRelease } from "./ended-guests.ts";
import type { Service } from "./service.ts";

export interface SoakEvent {
  readonly name: string;
  /** Resolves with details for the log, when the fault is repaired. */
  run(): Promise<string>;
}

/** Their daemons run from the beginning to the end, because a restart would hide a leak. */
const LASTING_NODES = 2;
const ORDERS_DURING_FAULT = 40;
const ENDED = new Set<ReleaseState>([ReleaseState.SUCCEEDED, ReleaseState.FAILED, ReleaseState.CANCELLED]);

export function createEvents(cluster: TestCluster, service: Service, random: SeededRandom) {
  const outages: Outage[] = [];
  const releases = createReleases(cluster, service, outages);
  const mortal = cluster.machines.slice(LASTING_NODES);

  /** One of the candidates that runs such a VM, or any of them. */
  async function pickHost(prefix: string, candidates = cluster.machines): Promise<ClusterMachine> {
    const vms = (await service.listVms()).filter(({ name }) => name.startsWith(prefix));
    const hosts = candidates.filter(({ id }) => vms.some(({ status }) => status?.nodeId === id));
    return random.pick(hosts.length > 0 ? hosts : candidates);
  }

  async function findCopy(): Promise<ClusterMachine> {
    return cluster.machineOf((await service.listVms()).find(({ name }) => name === "db")?.diskCopy?.nodeId ?? "");
  }

  async function customersGoOn(): Promise<void> {
    const { confirmed } = service.countOrders();
    await waitFor(
      "orders in spite of the fault",
      () => service.countOrders().confirmed >= confirmed + ORDERS_DURING_FAULT,
    );
  }

  /** The machine stays away until the service works without it. Its own guests may end. */
  async function lose(machine: ClusterMachine, during: (work: () => Promise<void>) => Promise<void>): Promise<string> {
    const startTimeMs = Date.now();
    const vms = (await service.listVms()).filter(({ status }) => status?.nodeId === machine.id);
    await during(async () => {
      await isLost(cluster, machine);
      await customersGoOn();
    });
    await cluster.waitForReturn(machine);
    outages.push({ nodeId: machine.id, startTimeMs, endTimeMs: Date.now() });
    return `${machine.id} with ${vms.map(({ name }) => name).join(", ") || "no VM"}`;
  }

  const cutPower = (machine: ClusterMachine) =>
    lose(machine, async (work) => {
      await Promise.all([machine.crash(), cluster.network.unplug(machine.number)]);
      await work();
      await cluster.network.plug(machine.number);
      await machine.start();
    });

  const cutOff = (machine: ClusterMachine) =>
    lose(machine, async (work) => {
      await cluster.isolate(machine);
      await work();
      await cluster.network.heal();
    });

  async function drain(machine: ClusterMachine): Promise<string> {
    await service.blixard(`node drain ${machine.id} --wait`);
    await service.blixard(`node uncordon ${machine.id}`);
    return machine.id;
  }

  async function restartDaemon(machine: ClusterMachine, end: () => Promise<unknown>): Promise<string> {
    await end();
    await machine.start();
    return machine.id;
  }

  const events: readonly SoakEvent[] = [
    { name: "a good release begins", run: () => releases.start("good") },
    {
      name: "a daemon is killed",
      async run() {
        const machine = await pickHost("db", mortal);
        return restartDaemon(machine, () => machine.killDaemon());
      },
    },
    { name: "a machine loses its power", run: async () => cutPower(await pickHost("web", mortal)) },
    {
      name: "a backup",
      run: async () =>
        (await service.blixard("backup create db --target offsite --wait")).trim().split("\n").at(-1) ?? "",
    },
    { name: "the database's node is drained", run: async () => drain(await pickHost("db")) },
    {
      name: "the store's leader is killed",
      async run() {
        const machine = await cluster.consensusLeader();
        await machine.signalMember("SIGKILL");
        return machine.id;
      },
    },
    { name: "the node with the database's copy is cut off", run: async () => cutOff(await findCopy()) },
    {
      name: "a bad release goes back",
      async run() {
        await releases.start("bad");
        return releases.finish();
      },
    },
    { name: "a machine loses its power", run: async () => cutPower(await pickHost("db", mortal)) },
    { name: "a good release begins", run: () => releases.start("good") },
    { name: "a web VM's node is drained", run: async () => drain(await pickHost("web")) },
    { name: "the leader is cut off", run: async () => cutOff(await cluster.leader()) },
    {
      name: "a daemon restarts",
      async run() {
        const machine = await pickHost("web", mortal);
        return restartDaemon(machine, () => machine.node.endDaemon());
      },
    },
    {
      name: "every machine loses one packet of twenty",
      async run() {
        for (const { number } of cluster.machines) await cluster.network.loseSome(number);
        await customersGoOn();
        await cluster.network.heal();
        return "all nodes";
      },
    },
    {
      name: "the database's machine freezes",
      async run() {
        const machine = await pickHost("db");
        return lose(machine, (work) => machine.suspend(work));
      },
    },
  ];
  return { events, outages, releases };
}

/** A good release goes on during the next events. */
function createReleases(cluster: TestCluster, service: Service, outages: readonly Outage[]) {
  const started: StartedRelease[] = [];
  const getGroup = () => cluster.machine(1).client(GroupService).getGroup({ project: "shop", name: "web" });

  /** Waits for the end of the last release, and checks it. */
  async function finish(): Promise<string> {
    const last = started.at(-1);
    if (last === undefined) return "";
    const { state, reason, message } = await waitFor(`the end of release ${last.version}`, async () => {
      const { assigned, status } = await getGroup();
      const release = assigned?.versions.find(({ number }) => number === last.version)?.release;
      const isAlone = status?.members.every(({ version }) => version === assigned?.goodVersion);
      return release !== undefined && ENDED.has(release.state) && isAlone === true && release;
    });
    // Nothing repeats a job whose node was lost, because it may have run.
    const hasLostJob = message.includes("unknown") && outages.some(({ endTimeMs }) => endTimeMs > last.startTimeMs);
    if (last.kind === "bad") assert.equal(reason, "more_errors", message);
    else if (!hasLostJob) assert.equal(state, ReleaseState.SUCCEEDED, message);
    return message;
  }

  /** Shows at once why a good release has failed. Otherwise, only the end of its members would show. */
  async function check(): Promise<void> {
    if ((await getGroup()).assigned?.versions[0]?.release?.state === ReleaseState.FAILED) await finish();
  }

  async function start(kind: StartedRelease["kind"]): Promise<string> {
    await finish();
    // The first version came with the service.
    const version = started.length + 2;
    started.push({ version, kind, startTimeMs: Date.now() });
    await service.apply(kind === "bad" ? "sql" : `none-${version}`);
    return `version ${version}`;
  }

  return { started, start, finish, check };
}
