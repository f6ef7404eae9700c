/**
 * A rolling upgrade as in the guide, with real guests and one machine that is off. Meanwhile, the cluster has nodes of
 * two releases, and each accepts calls for the others.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { rm } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { test } from "node:test";
import { NodeService, NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { buildEarlierRelease } from "#test/support/earlier-release.ts";
import { buildNextRelease } from "#test/support/next-release.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { hypervisorsOf } from "./support/hypervisors.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");
const GUEST = ["--image", "demo", "--memory", "128MiB", "--wait"];
/** While one of the two remaining servers restarts, there is no majority. On a busy machine, that ends other guests. */
const PATIENT_GUEST = ["--on-node-loss", "hold", ...GUEST];

test("nodes are upgraded one by one without restarting guests, although one machine is off", async (context) => {
  await using earlier = await buildEarlierRelease();
  async function prepare({ node }: ClusterMachine): Promise<void> {
    node.launcher = earlier.launcher;
  }
  await withCluster(context, { nodes: 3, driver: "qemu", prepare }, async (cluster) => {
    await using next = await buildNextRelease();
    const [first, second, third] = cluster.machines as [ClusterMachine, ClusterMachine, ClusterMachine];
    await importDemoImage(first.node);
    const apart = ["--label", "app=test", "--anti-affinity", "app=test"];
    for (const name of ["one", "two"]) await first.node.json(["vm", "create", name, ...apart, ...PATIENT_GUEST]);
    const before = await guestsOf(first);
    const idle = cluster.machines.find(({ id }) => before.every(({ nodeId }) => nodeId !== id)) ?? third;
    await idle.crash();

    for (const machine of cluster.others(idle)) {
      await upgrade(machine, next.launcher);
      await isReady(machine, next.version);
      const created = `from-${machine.id}`;
      await machine.node.json(["vm", "create", created, ...GUEST]);
      for (const other of cluster.others(idle)) {
        await waitFor(`${other.id} to know the VM`, async () =>
          (await other.vms()).some(({ name }) => name === created),
        );
      }
    }
    // It returns with the old release, and is upgraded last.
    await idle.start();
    await isReady(idle, "");
    await upgrade(idle, next.launcher);
    await isReady(idle, next.version);
    await cluster.waitForVoters(3);

    // Somebody has begun the next upgrade: the files of the program are gone, and the nodes still run.
    await rm(join(dirname(next.launcher), "../dist"), { recursive: true });
    const { stdout: token } = await second.node.cli(["cluster", "token", "create", "--role", "viewer"]);
    const [program, ...login] = [...cluster.network.prefix(second.number), LAUNCHER, "login", token.trim()];
    const environment = { ...process.env, XDG_CONFIG_HOME: join(second.node.directory, "laptop") };
    const { status, stderr } = spawnSync(program, login, { env: environment, encoding: "utf8" });
    assert.equal(status, 0, stderr);

    const after = await guestsOf(second);
    for (const guest of before)
      assert.deepEqual(
        after.find(({ id }) => id === guest.id),
        guest,
        "the same process runs",
      );
  });
});

/** The steps of docs/how-to/operate.md. */
async function upgrade({ node }: ClusterMachine, launcher: string): Promise<void> {
  await node.endDaemon();
  node.launcher = launcher;
  await node.startDaemon();
}

/** @param version empty: any */
async function isReady(machine: ClusterMachine, version: string): Promise<void> {
  const isShown = async (): Promise<boolean> => {
    const { nodes } = await machine.client(NodeService).listNodes({});
    return nodes.some(
      (node) => node.id === machine.id && node.state === NodeState.READY && node.version.startsWith(version),
    );
  };
  await waitFor(`${machine.id} to be ready`, () => isShown().catch(() => false));
}

async function guestsOf(machine: ClusterMachine) {
  const vms = await machine.vms();
  return Promise.all(
    vms
      .filter(({ name }) => !name.startsWith("from-"))
      .map(async ({ id, status }) => ({ id, nodeId: status?.nodeId, pids: await hypervisorsOf(id) })),
  );
}
