/** The log belongs to the VM. Its guest writes numbered lines, wherever it runs. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import type { LogChunk, Machines } from "#agent/machines.ts";
import { followVmLog, readStoredLog } from "#api/handlers/follow-vm-log.ts";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import { vmToMessage } from "#wire/vm-message.ts";
import { ask, type ClusterMember, createSimulatedCluster } from "./support/cluster.ts";
import type { SimulatedNode } from "./support/simulated-node.ts";

const textOf = (chunks: readonly LogChunk[]): string =>
  chunks
    .map(({ data, missingNodeId }) =>
      missingNodeId === undefined ? Buffer.from(data).toString() : `<${missingNodeId}>`,
    )
    .join("");

async function startVm(t: TestContext, more: Partial<VmSpecInput> = {}, seed = 1) {
  const cluster = await createSimulatedCluster({ seed, nodes: 3 });
  const ended = new AbortController();
  t.after(() => (ended.abort(), cluster.end()));
  for (const member of cluster.members) member.start();
  await cluster.pass(10_000);
  const lines: string[] = [];
  const serving = (): SimulatedNode => cluster.serving() ?? assert.fail("no node runs");
  const vm = () => serving().cache.snapshot().findVm("web");
  const owner = (): ClusterMember => cluster.members.find(({ id }) => id === vm()?.placement?.nodeId) ?? assert.fail();
  const machines: Pick<Machines, "readLog"> = {
    readLog: (...request) => (owner().node ?? assert.fail("the VM's node is off")).agent.readLog(...request),
  };
  const sourceOf = (tailLines?: number) => ({
    vmId: vm()?.intent.id ?? "",
    tail: { tailBytes: 0, ...(tailLines !== undefined && { tailLines }) },
    machines,
    cache: serving().cache,
    clock: cluster.clock,
  });

  async function pass(durationMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 100) {
      for (const { host } of cluster.members) {
        for (const vmId of host.runningVmIds) host.logFiles.write(vmId, (lines[lines.length] = `${lines.length}\n`));
      }
      await cluster.pass(100);
    }
  }

  async function request(work: (node: SimulatedNode) => Promise<unknown>, durationMs = 8_000): Promise<void> {
    const asked = ask(cluster, work);
    await pass(durationMs);
    await asked;
  }

  const spec = { image: "demo", restartPolicy: "always", ...more };
  await request(({ admission }) => admission.createVm({ name: "web", operationId: "create", spec }), 20_000);
  return {
    ...{ cluster, lines, vm, owner, pass, request },
    migrate: (node: string, durationMs?: number) =>
      request(({ migrations }) => migrations.migrate({ vm: "web", node }), durationMs),
    async read(tailLines?: number): Promise<string> {
      const reading = Array.fromAsync(readStoredLog(sourceOf(tailLines), ended.signal));
      await cluster.pass(1_000);
      return textOf(await reading);
    },
    follow(tailLines?: number): () => string {
      const chunks: LogChunk[] = [];
      void (async () => {
        for await (const chunk of followVmLog(sourceOf(tailLines), ended.signal)) chunks.push(chunk);
      })();
      return () => textOf(chunks);
    },
    async holders(): Promise<readonly string[]> {
      const held = await Promise.all(cluster.members.map(({ host }) => host.logFiles.vmIds()));
      return cluster.members.filter((_, index) => held[index]?.length !== 0).map(({ id }) => id);
    },
  };
}

describe("the log of a VM", () => {
  test("is whole after several migrations and a move back, also for those who follow it", async (t) => {
    const { cluster, lines, owner, migrate, read, follow, holders, request } = await startVm(t);
    const first = owner();
    const [whole, fresh, before] = [follow(), follow(0), lines.length];
    await cluster.pass(100);
    for (const { id } of [...cluster.members.filter((member) => member !== first), first]) {
      await migrate(id);
      assert.equal(owner().id, id);
      assert.equal(await read(), lines.join(""));
      assert.equal(await read(100), lines.slice(-100).join(""));
    }
    assert.equal(whole(), lines.join(""));
    assert.equal(fresh(), lines.slice(before).join(""));
    assert.deepEqual(await holders(), [first.id]);
    await request(({ admission }) => admission.changeVm("delete", { vm: "web" }));
    assert.deepEqual(await holders(), []);
  });

  test("has left a drained node when the VM has, even if the VM is stopped there", async (t) => {
    const { cluster, lines, owner, pass, request, read } = await startVm(t);
    const drained = owner();
    await request(({ admission }) => admission.changeVm("stop", { vm: "web" }));
    void ask(cluster, ({ admission }) => admission.drainNode({ node: drained.id }));
    while (owner() === drained) await cluster.clock.advance(1);
    drained.crash();
    await pass(30_000);
    await request(({ admission }) => admission.changeVm("start", { vm: "web" }));
    assert.equal(await read(), lines.join(""));
  });

  test("says which part is on a lost node, and has that part when the node is back", async (t) => {
    const { lines, owner, pass, read, holders } = await startVm(t);
    const [lost, before] = [owner(), lines.length];
    lost.crash();
    await pass(60_000);
    assert.equal(await read(), `<${lost.id}>${lines.slice(before).join("")}`);
    assert.equal(await read(3), lines.slice(-3).join(""), "a tail that lacks nothing says nothing");
    lost.start();
    await pass(15_000);
    assert.equal(await read(), lines.join(""));
    assert.deepEqual(await holders(), [owner().id]);
  });

  test("lacks only its last second after a failover to a disk copy", async (t) => {
    const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
    const { lines, owner, pass, read } = await startVm(t, { diskCopies: 2, disks });
    const [lost, before] = [owner(), lines.length];
    lost.crash();
    await pass(60_000);
    const [had = "", since] = (await read()).split(`<${lost.id}>`);
    assert.ok(had.startsWith(lines.slice(0, before - 12).join("")) && lines.join("").startsWith(had));
    assert.equal(since, lines.slice(before).join(""));
    lost.start();
    await pass(15_000);
    assert.equal(await read(), lines.join(""));
  });

  for (const seed of [1, 2, 3]) {
    test(`is whole if daemons are killed while it moves (seed ${seed})`, async (t) => {
      const { cluster, lines, owner, pass, read, holders } = await startVm(t, { onNodeLoss: "hold" }, seed);
      const { random, members } = cluster;
      for (let round = 0; round < 8; round++) {
        // It is refused while an earlier move is not over.
        void ask(cluster, ({ migrations }) => migrations.migrate({ vm: "web", node: "" })).catch(() => undefined);
        await pass(random.between(100, 1_000));
        const victim = members[Math.floor(random.next() * members.length)];
        victim?.kill();
        await pass(500);
        victim?.start();
        await pass(6_000);
      }
      await pass(20_000);
      assert.equal(await read(), lines.join(""));
      assert.deepEqual(await holders(), [owner().id]);
    });
  }
});

test("a VM keeps its last exit and its number of restarts when it moves", async (t) => {
  const { vm, owner, pass, migrate } = await startVm(t);
  const shown = () => vmToMessage(vm() ?? assert.fail()).status;
  owner().host.endGuest(vm()?.intent.id ?? "", "panic");
  await pass(10_000);
  await migrate("");
  assert.deepEqual([shown()?.restarts, shown()?.lastExit?.cause], [1, "panic"]);
  owner().host.endGuest(vm()?.intent.id ?? "", "crash");
  await pass(10_000);
  owner().crash();
  await pass(60_000);
  assert.deepEqual([vm()?.status.state, shown()?.restarts, shown()?.lastExit?.cause], ["running", 2, "crash"]);
});
