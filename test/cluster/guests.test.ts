/**
 * Real guests on a machine whose daemon hangs. Only the guardian can ensure that no VM runs twice. The test checks
 * processes instead of the nodes' reports. The published port of a guest works on every machine, before and afterwards.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdir } from "node:fs/promises";
import { test } from "node:test";
import { promisify } from "node:util";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { hypervisorsOf, watchHypervisors } from "./support/hypervisors.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const run = promisify(execFile);
const PORT = 8080;

test("when a daemon hangs, guests that may move run once on other nodes, and the others continue", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const [first] = cluster.machines;
    assert.ok(first !== undefined);
    await importDemoImage(first.node);
    const common = ["--image", "demo", "--memory", "128MiB", "--wait"];
    const published = ["--publish", `0.0.0.0:${PORT}:80`, "--label", "app=web"];
    await first.node.json(["vm", "create", "web", ...published, ...common]);
    const held = ["--affinity", "app=web", "--on-node-loss", "hold"];
    await first.node.json(["vm", "create", "db", ...held, ...common]);
    const web = await findVm(first, "web");
    const db = await findVm(first, "db");
    const machine = cluster.machineOf(web.status?.nodeId ?? "");
    assert.equal(db.status?.nodeId, machine.id);
    const [dbPid] = await hypervisorsOf(db.id);
    const [witness] = cluster.others(machine);
    assert.ok(witness !== undefined);
    for (const one of cluster.machines) await answersAt(cluster, one);

    const watch = watchHypervisors(cluster.machines.map(({ node }) => node.dataDirectory));
    const startMs = performance.now();
    const { daemonPid } = machine.node;
    process.kill(daemonPid, "SIGSTOP");
    let moved: Vm;
    try {
      moved = await waitFor("the VM to run elsewhere", () => runsElsewhere(witness, "web", machine));
      context.diagnostic(`ready elsewhere after ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
      assert.deepEqual(await hypervisorsOf(db.id), [dbPid], "it waits for its node, and was left alone");
      for (const one of cluster.others(machine)) await answersAt(cluster, one);
    } finally {
      process.kill(daemonPid, "SIGCONT");
    }
    await waitFor("the daemon to hear that the VM has left", async () =>
      (await readdir(`${machine.node.dataDirectory}/vms`)).every((name) => name !== web.id),
    );
    const after = await findVm(witness, "web");
    assert.equal(after.status?.nodeId, moved.status?.nodeId, "the node that returns takes nothing back");
    assert.deepEqual(await hypervisorsOf(db.id), [dbPid]);
    await answersAt(cluster, machine);
    assert.equal((await watch.end()).get(web.id), 1, "never two hypervisors of one VM");
  }));

/** A program on another machine reaches the guest's published port through this machine. */
async function answersAt(cluster: TestCluster, machine: ClusterMachine): Promise<void> {
  const [client] = cluster.others(machine);
  const [program = "", ...args] = cluster.network.prefix(client?.number ?? 0);
  const url = `http://${cluster.network.address(machine.number)}:${PORT}/`;
  const ask = `const answer = await fetch("${url}", { signal: AbortSignal.timeout(5_000) }); console.log(await answer.text())`;
  await waitFor(`the guest to answer at ${url}`, () =>
    run(program, [...args, process.execPath, "--input-type=module", "--eval", ask]).then(
      ({ stdout }) => stdout.length > 0,
      () => false,
    ),
  );
}

async function findVm(machine: ClusterMachine, name: string): Promise<Vm> {
  const vm = (await machine.vms()).find((one) => one.name === name);
  return vm ?? assert.fail(`${machine.id} knows no VM ${name}`);
}

async function runsElsewhere(witness: ClusterMachine, name: string, than: ClusterMachine): Promise<Vm | undefined> {
  const vm = (await witness.vms().catch(() => [])).find((one) => one.name === name);
  return vm?.status?.state === VmState.RUNNING && vm.status.nodeId !== than.id ? vm : undefined;
}
