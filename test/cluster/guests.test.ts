/**
 * Real guests while a daemon hangs, the store has no quorum, and their machine is cut off. The test checks processes
 * instead of the nodes' reports. The published port of a guest works on every machine, before and afterwards.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdir, readFile } from "node:fs/promises";
import { test } from "node:test";
import { promisify } from "node:util";
import { succeeds } from "#base/waiting.ts";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { hypervisorsOf, isFrozen, watchHypervisors } from "./support/hypervisors.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const run = promisify(execFile);
const PORT = 8080;
/** A fault lasts longer than a lease, and than the leader then needs to act. */
const FAULT_MS = LEASE_TTL_MS + 5_000;

test("guests outlast a hanging daemon and a lost quorum, and one that is cut off never runs twice", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const first = cluster.machine(1);
    await importDemoImage(first.node);
    const common = ["--image", "demo", "--memory", "128MiB", "--wait"];
    const published = ["--publish", `0.0.0.0:${PORT}:80`, "--label", "app=web"];
    await first.node.json(["vm", "create", "web", ...published, ...common]);
    await first.node.json(["vm", "create", "db", "--affinity", "app=web", "--on-node-loss", "hold", ...common]);
    const [web, db] = [await findVm(first, "web"), await findVm(first, "db")];
    const machine = cluster.machineOf(web.status?.nodeId ?? "");
    assert.equal(db.status?.nodeId, machine.id);
    const [[webPid = 0], [dbPid = 0]] = [await hypervisorsOf(web.id), await hypervisorsOf(db.id)];
    const others = cluster.others(machine);
    const [witness = first] = others;
    for (const one of cluster.machines) await answersAt(cluster, one);
    await using watch = watchHypervisors(cluster.machines.map(({ node }) => node.dataDirectory));

    async function keepsServing(): Promise<void> {
      const endMs = performance.now() + FAULT_MS;
      await waitFor("the end of the fault", () => ask(cluster, machine).then(() => performance.now() > endMs));
      assert.doesNotMatch(await readFile(`${machine.node.dataDirectory}/guardian/guardian.log`, "utf8"), /frozen/);
      assert.deepEqual([await hypervisorsOf(web.id), await hypervisorsOf(db.id)], [[webPid], [dbPid]]);
    }

    await context.test("the daemon hangs", async () => {
      process.kill(machine.node.daemonPid, "SIGSTOP");
      await keepsServing().finally(() => process.kill(machine.node.daemonPid, "SIGCONT"));
      await cluster.waitForReturn(machine);
    });

    await context.test("the other servers have no daemons, so the store has no quorum", async () => {
      for (const other of others) await other.killDaemon();
      try {
        await keepsServing();
      } finally {
        await Promise.all(others.map((other) => other.start()));
      }
      for (const one of cluster.machines) await cluster.waitForReturn(one);
    });

    await context.test("a guest that is cut off and has not moved thaws, with the right time", async () => {
      for (const { id } of others) await witness.node.json(["node", "cordon", id]);
      await cluster.isolate(machine);
      await waitFor("the freeze", () => isFrozen(webPid));
      await witness.waitForVm("its lease to end", ({ status }) => status?.reason === "node_lost");
      await cluster.network.heal();
      await answersAt(cluster, machine);
      assert.deepEqual(await hypervisorsOf(web.id), [webPid]);
      await cluster.waitForReturn(machine);
      const beforeSeconds = Math.floor(Date.now() / 1000);
      const { stdout } = await machine.node.cli(["vm", "exec", "web", "--", "date", "+%s"]);
      assert.ok(Number(stdout) >= beforeSeconds - 1 && Number(stdout) <= Date.now() / 1000 + 1, stdout);
      for (const { id } of others) await witness.node.json(["node", "uncordon", id]);
    });

    await context.test("a guest that has moved is ended without a thaw", async () => {
      await cluster.isolate(machine);
      const moved = await waitFor("the VM to run elsewhere", () => runsElsewhere(witness, "web", machine));
      assert.deepEqual([isFrozen(webPid), isFrozen(dbPid)], [true, false]);
      await cluster.network.heal();
      await waitFor("the daemon to hear that the VM has left", async () =>
        (await readdir(`${machine.node.dataDirectory}/vms`)).every((name) => name !== web.id),
      );
      const after = await findVm(witness, "web");
      assert.equal(after.status?.nodeId, moved.status?.nodeId, "the node that returns takes nothing back");
      assert.deepEqual(await hypervisorsOf(db.id), [dbPid]);
      for (const one of cluster.machines) await answersAt(cluster, one);
    });
    assert.equal((await watch.end()).get(web.id), 1, "never two running hypervisors of one VM");
  }));

function answersAt(cluster: TestCluster, machine: ClusterMachine): Promise<unknown> {
  return waitFor(`the guest to answer at ${machine.id}`, () => succeeds(ask(cluster, machine)));
}

/** A program on another machine reaches the guest's published port through this machine. */
async function ask(cluster: TestCluster, machine: ClusterMachine): Promise<void> {
  const [client] = cluster.others(machine);
  const [program = "", ...args] = cluster.network.prefix(client?.number ?? 0);
  const url = `http://${cluster.network.address(machine.number)}:${PORT}/`;
  const script = `const answer = await fetch("${url}", { signal: AbortSignal.timeout(10_000) }); console.log(await answer.text())`;
  const { stdout } = await run(program, [...args, process.execPath, "--input-type=module", "--eval", script]);
  assert.notEqual(stdout.trim(), "");
}

async function findVm(machine: ClusterMachine, name: string): Promise<Vm> {
  const vm = (await machine.vms()).find((one) => one.name === name);
  return vm ?? assert.fail(`${machine.id} knows no VM ${name}`);
}

async function runsElsewhere(witness: ClusterMachine, name: string, than: ClusterMachine): Promise<Vm | undefined> {
  const vm = (await witness.vms().catch(() => [])).find((one) => one.name === name);
  return vm?.status?.state === VmState.RUNNING && vm.status.nodeId !== than.id ? vm : undefined;
}
