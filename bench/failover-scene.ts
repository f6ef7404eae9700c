/** The guests and clients of `failover.ts`: PostgreSQL with two copies, a group behind a route, and a guest that writes. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { buildPostgresImage } from "#test/support/example-images.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { ClusterMachine, TestCluster } from "../test/cluster/support/test-cluster.ts";
import type { ClientPlan, Outcome } from "./failover-client.ts";

export const WRITER = { vm: "writer", device: "/dev/sda" };
export const MEMBER_COUNT = 3;
const HOST = "web.example.com";
const DATABASE_PORT = 5432;
/** The clients are in the namespace of the LAN's bridge, which no fault touches. */
const CLIENTS = { machine: 0, address: "10.77.0.200/16" };
const TIMEOUT_MS = 300_000;
/** Rare enough not to affect the nodes. */
const LOOK_INTERVAL_MS = 500;
const START_DATABASE = `[ -s $PGDATA/PG_VERSION ] || {
  initdb --no-locale --auth=trust && echo host all all all trust >>$PGDATA/pg_hba.conf && sync; }
exec postgres --listen-addresses='*' --jit=off`;

/** Commands that read files or have a program of their own need a process. */
async function runCli({ node }: ClusterMachine, line: string, last: string): Promise<void> {
  const { exitCode, stdout, stderr } = await node.cli([...line.split(" "), last], { timeoutMs: TIMEOUT_MS });
  assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
}

async function blixard({ node }: ClusterMachine, line: string): Promise<void> {
  await node.json(line.split(" "));
}

/** @param look gets the VMs that run */
export function waitForVms<T>(caller: ClusterMachine, what: string, look: (running: readonly Vm[]) => T) {
  const lookAgain = async (): Promise<T> => {
    await delay(LOOK_INTERVAL_MS);
    return look((await caller.vms().catch(() => [])).filter(({ status }) => status?.state === VmState.RUNNING));
  };
  return waitFor(what, lookAgain, TIMEOUT_MS);
}

export function membersOf(vms: readonly Vm[]): readonly Vm[] {
  return vms.filter(({ owner }) => owner !== undefined);
}

export async function createGuests(cluster: TestCluster): Promise<void> {
  const caller = cluster.machine(1);
  await cluster.network.run(CLIENTS.machine, "ip", "addr", "add", CLIENTS.address, "dev", "bridge");
  await importDemoImage(caller.node);
  await runCli(caller, "image import postgres", `oci:${await buildPostgresImage()}:postgres`);
  const ports = `--port ${DATABASE_PORT} --publish 0.0.0.0:${DATABASE_PORT}`;
  const settings = "--memory 384MiB --volume data:/volume --env PGDATA=/volume --ready-command pg_isready";
  for (const line of [
    "network create lab",
    "volume create data --size 256MiB --copies 2",
    `service create database --network lab --select app=db ${ports}`,
    "service create pages --network lab --select group=web --port 80 --check http:/",
    `route create pages --host ${HOST} --service pages`,
    `group create web --image demo --memory 96MiB --network lab --count ${MEMBER_COUNT} --wait`,
  ])
    await blixard(caller, line);
  await runCli(
    caller,
    `vm create db --image postgres --network lab --label app=db ${settings} --wait -- sh -c`,
    START_DATABASE,
  );
  await runCli(caller, "vm exec db -- psql --command", "create table commits (id serial)");
}

/** Afterwards, the machine has the database, one member, and the copy of the writer's disk. Resolves with the members. */
export async function gatherOn(cluster: TestCluster, machine: ClusterMachine): Promise<readonly Vm[]> {
  const waitForCopy = (vm: string): Promise<Vm> =>
    waitForVms(machine, `a complete copy of ${vm}`, (vms) =>
      vms.find(({ name, diskCopy }) => name === vm && diskCopy?.state === "complete"),
    );
  const waitForMembers = (): Promise<readonly Vm[]> =>
    waitForVms(machine, "all members", (vms) => membersOf(vms).length === MEMBER_COUNT && membersOf(vms));
  const moveTo = ({ name }: Vm, { id }: ClusterMachine) => blixard(machine, `vm migrate ${name} --to ${id} --wait`);
  const isThere = ({ status }: Vm): boolean => status?.nodeId === machine.id;

  const database = await waitForCopy("db");
  if (!isThere(database)) await moveTo(database, machine);
  const [home = assert.fail(), ...others] = cluster.others(machine);
  const members = await waitForMembers();
  const [staying = members[0], ...surplus] = members.filter(isThere);
  if (staying !== undefined && !isThere(staying)) await moveTo(staying, machine);
  for (const member of surplus) await moveTo(member, home);
  await waitForCopy("db");

  for (const { id } of [machine, ...others]) await blixard(machine, `node cordon ${id}`);
  const settings = "--memory 96MiB --disk-copies 2 --disk name=log,size=1MiB,persistent";
  await blixard(machine, `vm create ${WRITER.vm} --image demo ${settings} --wait`);
  await blixard(machine, `node uncordon ${machine.id}`);
  await waitForCopy(WRITER.vm);
  for (const { id } of others) await blixard(machine, `node uncordon ${id}`);
  return waitForMembers();
}

export function deleteWriter(caller: ClusterMachine): Promise<void> {
  return blixard(caller, `vm delete ${WRITER.vm} --purge --force --yes --wait`);
}

/** They call the other machines. */
export function startClients(cluster: TestCluster, machine: ClusterMachine) {
  const addresses = cluster.others(machine).map(({ number }) => cluster.network.address(number));
  const plan: ClientPlan = { addresses, databasePort: DATABASE_PORT, host: HOST };
  const [program, ...words] = [...cluster.network.prefix(CLIENTS.machine), process.execPath];
  const child = spawn(program, [...words, join(import.meta.dirname, "failover-client.ts"), JSON.stringify(plan)], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const ended = once(child, "close");
  const outcomes: Outcome[] = [];
  createInterface({ input: child.stdout }).on("line", (line) => outcomes.push(JSON.parse(line) as Outcome));
  return {
    outcomes,
    waitFor: (what: string, matches: (outcome: Outcome) => boolean): Promise<Outcome> =>
      waitFor(what, () => outcomes.find(matches), TIMEOUT_MS),
    async [Symbol.asyncDispose](): Promise<void> {
      child.stdin.end();
      await ended;
    },
  };
}
