/** Servers are replaced while real guests work, move and mirror their disks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { beginImport, clientOf, follow, logInAt } from "#test/support/open-calls.ts";
import { runCli } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";
import { joinNetwork } from "./support/thief.ts";

/** Keeps one connection to the published port open until the file `done` exists, and then uses it. */
const HOLD_CONNECTION = `exec 3<>/dev/tcp/$0/8080; while [ -d "$1" -a ! -e "$1/done" ]; do sleep 0.2; done; echo still here >&3; head -n 1 <&3`;

test("no role change disturbs a guest, a move, a disk copy, a session, a published port or an import", (context) =>
  withCluster(context, { nodes: 4, driver: "qemu" }, async (cluster) => {
    const { members } = await cluster.machine(1).status();
    const promoted = cluster.machines.find(({ id }) => members.every(({ nodeId }) => nodeId !== id));
    const demoted = await cluster.leader();
    assert.ok(promoted !== undefined);
    const changing = [demoted, promoted];
    const { node } = demoted;
    await using _network = await joinNetwork(cluster);
    // The socket of an agent gives no access to the cluster.
    const login = await logInAt(promoted.node, node);
    await importDemoImage(node);
    const create = ["--image", "demo", "--memory", "128MiB", "--disk", "name=data,size=16MiB,persistent", "--wait"];
    await Promise.all([
      node.json(["vm", "create", "db", ...create, "--disk-copies", "2", "--publish", "0.0.0.0:8080:7"]),
      node.json(["vm", "create", "mover", ...create]),
    ]);
    const before = await waitFor("the copy to be complete", async () => {
      const db = await vmOf(demoted, "db");
      return db.diskCopy?.state === "complete" && db;
    });

    const work =
      "nc -ll -p 7 -e cat & touch /tmp/$0; while [ ! -e /tmp/done ]; do date >/dev/sda; sync; sleep 1; done; kill $! 2>&-; echo finished >/dev/console";
    const session = ["vm", "exec", "db", "--", "sh", "-c", work];
    const sessions = [node.cli([...session, demoted.id]), runCli([...session, promoted.id], { environment: login })];
    const exec = (command: string) => node.cli(["vm", "exec", "db", "--", "sh", "-c", command]);
    await exec(`until [ -e /tmp/${demoted.id} -a -e /tmp/${promoted.id} ]; do sleep 1; done`);
    const logs = await Promise.all(
      changing.map(async (machine) =>
        follow(
          (await clientOf(machine.node, VmService)).readVmLog({ vm: "db", follow: true }, { signal: context.signal }),
        ),
      ),
    );
    const connections = changing.map(({ number }) =>
      cluster.network.run(
        number,
        "bash",
        "-c",
        `answer=$(${HOLD_CONNECTION}); [ "$answer" = "still here" ]`,
        "127.0.0.1",
        node.directory,
      ),
    );
    // They also fail when the cluster ends after another failure, and must not hide that one.
    void Promise.allSettled([...sessions, ...connections]);
    const imports = await Promise.all(changing.map((machine) => beginImport(machine.node, `from-${machine.id}`)));

    await node.json(["cluster", "remove", demoted.id]);
    let moves = 0;
    await waitFor("the roles to change", async () => {
      const from = (await vmOf(promoted, "mover")).status?.nodeId;
      const to = from === promoted.id ? demoted : promoted;
      await promoted.node.json(["vm", "migrate", "mover", "--to", to.id, "--wait"]);
      moves++;
      return node.output.includes("no longer a server") && promoted.node.output.includes("is now a server");
    });
    context.diagnostic(`${moves} migrations`);
    await cluster.waitForVoters(3);

    for (const finish of imports) await finish();
    await cluster.network.run(1, "touch", `${node.directory}/done`);
    await Promise.all(connections);
    await exec("touch /tmp/done");
    for (const { exitCode, stderr } of await Promise.all(sessions)) assert.equal(exitCode, 0, stderr);
    for (const log of logs)
      await log("new output", (pieces) => Buffer.concat(pieces.map(({ data }) => data)).includes("finished"));
    const after = await vmOf(demoted, "db");
    assert.deepEqual([after.diskCopy, after.status?.restarts], [before.diskCopy, 0]);
  }));

async function vmOf(machine: ClusterMachine, vm: string): Promise<Vm> {
  return (await machine.client(VmService).getVm({ vm })).vm ?? assert.fail(`there is no VM ${vm}`);
}
