/**
 * Real guests in a private network whose rules refuse everything else, through moves, failovers and restarts.
 *
 *   web ──two endless TCP streams, one through a service──► db      both move, and never boot again
 *   worker ──a connection each second, with its boot ID──► web      its node crashes, is cut off, or freezes
 *   spy ──tries every address of the range──► nobody                 it is in another network with the same range
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { findServing } from "#process/keeper/program-directory.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

/** Moves and failovers. Nine rounds reach each of the three failures. */
const ROUNDS = Number(process.env["BLIXARD_TEST_MOVES"] ?? 9);
/** It has five addresses, so the spy soon has tried them all. */
const RANGE = "10.9.0.0/29";

/** Each program writes what it sees to the serial log. */
const count = "i=0; while :; do echo $((i += 1)); sleep 0.5; done";
const stream = (host: string, port: number): string =>
  `{ ${count}; } | nc ${host} ${port} | { n=0; while read -r i && [ $i = $((n += 1)) ]; do echo "${host} echoed $i"; done; echo "${host} BROKE"; }`;
const programs = {
  db: ["nc -ll -p 7000 -e cat"],
  web: [
    stream("db", 7000),
    stream("data", 5000),
    `nc -ll -p 7001 -e sh -c 'read -r line; echo "heard $line" >/dev/console'`,
  ],
  worker: ["while :; do nc -w 2 web 7001 </proc/sys/kernel/random/boot_id; sleep 1; done"],
  spy: [
    "while :; do for n in 2 3 4 5 6; do ip address | grep -q 10.9.0.$n/ || ! ping -c 1 -W 1 10.9.0.$n >/dev/null 2>&1 || echo CROSSED; done; echo tried all; sleep 5; done",
  ],
} as const;

test("connections survive moves, networks stay sealed, and only the newest guest of a VM has its address", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const scene = await prepare(cluster);
    const addresses = await scene.addresses();
    assert.equal(new Set([addresses["web"], addresses["db"], addresses["worker"]]).size, 3);
    const step = async (what: string, fault: () => Promise<unknown>): Promise<void> => {
      const startMs = performance.now();
      await fault();
      await scene.waitForTraffic();
      assert.deepEqual(await scene.addresses(), addresses);
      context.diagnostic(`${what}: traffic goes on after ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
    };
    await step("the start", () => assertRules(scene));

    const failures = ["crashes", "is cut off", "freezes"] as const;
    for (let round = 0; round < ROUNDS; round++) {
      const name = round % 3 === 0 ? "web" : "db";
      const failure = failures[Math.floor(round / 3) % failures.length] ?? "crashes";
      if (round % 3 < 2) await step(`${name} moves`, () => scene.blixard(`vm migrate ${name} --wait`));
      else await step(`the worker's node ${failure}`, () => failOver(scene, failure));
    }

    await step("each daemon is killed", () => restartDaemons(scene));
    await step("the programs of the networks are killed", () => killNetworkPrograms(cluster));
    await step("the quorum is lost", () => loseQuorum(scene));

    await scene.blixard("network revoke shop --from app=web --to app=db --port 7000");
    await waitFor("both streams to end", async () => (await scene.logOf("web")).match(/BROKE/g)?.length === 2);
  }));

type Scene = Awaited<ReturnType<typeof prepare>>;

async function prepare(cluster: TestCluster) {
  let witness = cluster.machine(1);
  const run = (line: string, ...more: readonly string[]) => witness.node.cli([...line.split(" "), ...more]);
  async function blixard(line: string, ...more: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await run(line, ...more);
    assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
    return stdout;
  }
  const vm = (name: string): Promise<Vm> =>
    waitFor(`a server to list ${name}`, async () =>
      (await witness.vms().catch(() => [])).find((each) => each.name === name),
    );
  const machineOf = async (name: string) => cluster.machineOf((await vm(name)).status?.nodeId ?? "");
  const logOf = (name: string): Promise<string> =>
    waitFor(`the log of ${name}`, async () => {
      const { exitCode, stdout } = await run(`vm logs ${name}`);
      return exitCode === 0 && stdout;
    });

  async function create(name: keyof typeof programs, network: string, onNodeLoss: string): Promise<void> {
    const command = programs[name].map((program) => `(${program}) >/dev/console 2>&1 &`).join(" ");
    const options = `--image demo --memory 96MiB --network ${network} --label app=${name} --on-node-loss ${onNodeLoss}`;
    await blixard(`vm create ${name} ${options} --wait --ready-command`, command);
  }

  /** What the guests have seen so far. It fails if one of them has seen something wrong. */
  async function readProgress(): Promise<readonly number[]> {
    const [web, spy] = [await logOf("web"), await logOf("spy")];
    assert.doesNotMatch(web, /BROKE/, web.slice(-2_000));
    assert.doesNotMatch(spy, /CROSSED/);
    const guests = heardIn(web).filter((bootId, index, all) => bootId !== all[index - 1]);
    assert.equal(
      new Set(guests).size,
      guests.length,
      `an earlier guest of the worker was heard again: ${guests.join()}`,
    );
    return [/db echoed/g, /data echoed/g, /heard \w/g, /tried all/g].map(
      (line) => (web + spy).match(line)?.length ?? 0,
    );
  }

  await importDemoImage(witness.node);
  for (const network of ["shop", "twin"]) await blixard(`network create ${network} --range ${RANGE}`);
  await blixard("network allow shop --from nobody");
  await blixard("network allow shop --from app=web --to app=db --port 7000");
  await blixard("network allow shop --from app=worker --to app=web --port 7001");
  // So only the seal between the networks keeps the spy out.
  await blixard("network allow shop --port icmp");
  await blixard("service create data --network shop --select app=db --port 5000 --target-port 7000 --check tcp");
  await Promise.all([create("db", "shop", "hold"), create("spy", "twin", "restart")]);
  await waitFor("db to pass its check", async () => /Serving +1 of 1/.test(await blixard("service get data")));
  await Promise.all([create("web", "shop", "hold"), create("worker", "shop", "restart")]);
  return {
    cluster,
    run,
    blixard,
    vm,
    machineOf,
    logOf,
    lastHeard: async () => heardIn(await logOf("web")).at(-1),
    /** Commands go to this machine from now on. */
    watchFrom: (machine: ClusterMachine) => void (witness = machine),
    addresses: async () => Object.fromEntries((await witness.vms()).map(({ name, address }) => [name, address])),
    async waitForTraffic(): Promise<void> {
      const before = await readProgress();
      await waitFor("all guests to go on", async () =>
        (await readProgress()).every((lines, index) => lines > (before[index] ?? 0)),
      );
    },
  };
}

function heardIn(log: string): readonly string[] {
  return log.match(/(?<=heard )[0-9a-f-]{36}/g) ?? [];
}

/** The kernel and `explain connection` give the same answers. */
async function assertRules({ run, blixard }: Scene): Promise<void> {
  assert.match(await blixard("explain connection web data:5000"), /^web can reach data:5000\n/);
  const attempt = await blixard(
    "vm exec worker -- sh -c",
    "ping -c 1 db.shop.internal && echo hello | nc -w 2 db 7000; echo status $?",
  );
  assert.match(attempt, /1 packets received[^]*status 1\n/);
  assert.match((await run("explain connection worker db:7000")).stdout, /^worker cannot reach db:7000: no rule allows/);
  assert.match(await blixard("network flows shop"), /^worker +db +7000\/tcp +refused[^]*^web +db +7000\/tcp +allowed/m);
  await blixard("network check shop");
}

async function failOver(scene: Scene, failure: "crashes" | "is cut off" | "freezes"): Promise<void> {
  const { cluster, blixard, machineOf } = scene;
  const busy = [await machineOf("web"), await machineOf("db")];
  const victim = cluster.machines.find((machine) => !busy.includes(machine)) ?? assert.fail();
  if ((await machineOf("worker")) !== victim) await blixard(`vm migrate worker --to ${victim.id} --wait`);
  scene.watchFrom(cluster.others(victim)[0] ?? victim);
  const oldGuest = await scene.lastHeard();
  const waitForNewGuest = () => waitFor("the worker's next guest", async () => (await scene.lastHeard()) !== oldGuest);
  if (failure === "freezes") await victim.suspend(waitForNewGuest);
  else {
    await (failure === "crashes" ? victim.crash() : cluster.isolate(victim));
    await waitForNewGuest();
    await (failure === "crashes" ? victim.start() : cluster.network.heal());
  }
  await cluster.waitForReturn(victim);
  await cluster.waitForVoters();
  await waitForGuests(scene);
}

async function waitForGuests({ vm }: Scene): Promise<void> {
  for (const name of Object.keys(programs)) {
    await waitFor(`${name} to run`, async () => (await vm(name)).status?.state === VmState.RUNNING);
  }
}

async function restartDaemons(scene: Scene): Promise<void> {
  const { cluster } = scene;
  for (const machine of cluster.machines) {
    scene.watchFrom(cluster.others(machine)[0] ?? machine);
    await machine.killDaemon();
    await machine.start();
    await cluster.waitForReturn(machine);
    await cluster.waitForVoters();
    await waitForGuests(scene);
  }
}

/** The worker asks for the name of web before each connection, so it goes on only when they are back. */
async function killNetworkPrograms({ machines }: TestCluster): Promise<void> {
  const runDirs = await Promise.all(machines.map(({ node }) => node.runDirectory()));
  for (const program of ["gateways/*/names", "checker"]) {
    const serving = globSync(runDirs.map((dir) => join(dir, program))).flatMap((dir) => findServing(dir) ?? []);
    assert.ok(serving.length > 0, program);
    for (const { identity } of serving) signalProcess(identity, "SIGKILL");
  }
}

async function loseQuorum(scene: Scene): Promise<void> {
  const { cluster, run } = scene;
  const home = await scene.machineOf("web");
  scene.watchFrom(home);
  for (const machine of cluster.others(home)) await machine.signalMember("SIGSTOP");
  await waitFor("writes to fail", async () => (await run("network update twin --label try=1")).exitCode !== 0);
  const answer = await scene.blixard("vm exec web -- sh -c", "echo hello | nc -w 3 data.shop.internal 5000");
  assert.equal(answer, "hello\n");
  for (const machine of cluster.others(home)) await machine.signalMember("SIGCONT");
  await cluster.waitForVoters();
  await waitForGuests(scene);
}
