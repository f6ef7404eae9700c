/** The serial log of a real guest follows its VM from node to node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Vm, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

const COUNT = "(i=0; while :; do echo count-$i; i=$((i+1)); sleep 0.05; done) >/dev/console 2>&1 </dev/null &";

/** Follows the log of `web` until the end of the test. */
function followLog(machine: ClusterMachine) {
  let log = "";
  let failure: unknown;
  void (async () => {
    const chunks = machine.client(VmService).readVmLog({ vm: "web", follow: true }, { timeoutMs: 0 });
    for await (const { data } of chunks) log += Buffer.from(data).toString();
  })().catch((error: unknown) => (failure = error));
  return {
    async until(isComplete: (log: string) => boolean): Promise<string> {
      await waitFor("the follower to catch up", () => failure !== undefined || isComplete(log));
      assert.ifError(failure);
      return log;
    },
  };
}

test("the log of a VM is whole after migrations and a failover", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    let caller = cluster.machine(1);
    const run = async (...command: string[]) => {
      const result = await caller.node.cli(command);
      assert.equal(result.exitCode, 0, result.stderr);
      return result;
    };
    async function owner(other?: ClusterMachine): Promise<ClusterMachine> {
      const runs = ({ status }: Vm): boolean => status?.state === VmState.RUNNING && status.nodeId !== other?.id;
      return cluster.machineOf((await caller.waitForVm("the VM to run", runs)).status?.nodeId ?? "");
    }
    let known = "";
    /** Nothing that the log had is lost or changed. */
    const readLog = async (): Promise<string> => {
      const { stdout, stderr } = await run("vm", "logs", "web");
      assert.equal(stderr, "");
      assert.equal(stdout.slice(0, known.length), known);
      const counts = [...stdout.matchAll(/count-(\d+)\r?\n/g)].map(([, count]) => Number(count));
      assert.deepEqual(counts, [...counts.keys()]);
      return (known = stdout);
    };
    const bootsIn = (log: string): number => log.split("web: a Blixard demo guest").length - 1;

    await importDemoImage(caller.node);
    await run("vm", "create", "web", "--image", "demo", "--memory", "128MiB", "--wait");
    await run("vm", "exec", "web", "--", "sh", "-c", COUNT);
    await waitFor("the guest to count", async () => (await readLog()).includes("count-3"));
    const throughMoves = followLog(caller);

    const first = await owner();
    for (const { id } of [...cluster.others(first), first]) {
      // The way back is refused until the first node has removed the VM.
      await waitFor(
        `the move to ${id}`,
        async () => (await caller.node.cli(["vm", "migrate", "web", "--to", id, "--wait"])).exitCode === 0,
      );
      await readLog();
    }
    const followed = await throughMoves.until((log) => log.length >= known.length);
    assert.equal(followed.slice(0, known.length), known);

    const lost = await owner();
    caller = cluster.others(lost)[0] ?? assert.fail();
    const throughFailover = followLog(caller);
    await throughFailover.until((log) => bootsIn(log) === 1);
    await lost.crash();
    await owner(lost);
    await throughFailover.until((log) => bootsIn(log) === 2);
    assert.match((await run("vm", "logs", "web")).stderr, new RegExp(`earlier part of the log is on node ${lost.id}`));
    await lost.start();
    await waitFor("the lost part", async () => (await caller.node.cli(["vm", "logs", "web"])).stderr === "");
    assert.equal(bootsIn(await readLog()), 2);
    assert.equal(bootsIn((await run("vm", "logs", "web", "--tail", "100000")).stdout), 2);
  }));
