/** A real guest writes all the time, while the file system below its copy really fails. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { type DriveFailure, type FailingDrive, mountFailingDrive } from "#test/support/failing-drive.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { awaitWrites, createWriter, findGuest, type Guest, readLastWrite } from "./support/copied-writer.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

test("a guest writes on when the drive of its copy hangs or fails, and the next copy goes elsewhere", (context) => {
  const drives = new Map<ClusterMachine, FailingDrive>();
  const driveOf = (machine: ClusterMachine): FailingDrive => drives.get(machine) ?? assert.fail("it has no drive");
  return withCluster(
    context,
    {
      nodes: 3,
      driver: "qemu",
      async prepare(machine, network) {
        const { dataDirectory, watch } = machine.node;
        // Each part that uses the drive complains in its own words.
        watch.expectError(/./);
        const prefix = network.prefix(machine.number);
        drives.set(machine, await mountFailingDrive(`${dataDirectory}/vms`, { prefix }));
      },
    },
    async (cluster) => {
      await using mounted = new AsyncDisposableStack();
      for (const drive of drives.values()) mounted.use(drive);
      await importDemoImage(cluster.machine(1).node);
      await createWriter(cluster.machine(1).node);
      const first = await findGuest(cluster);
      await writeThrough(context, first, "hanging", driveOf(first.keeper));
      await first.own.waitForVm("the next copy", ({ diskCopy }) => diskCopy?.nodeId === first.third.id);
      const second = await findGuest(cluster);
      assert.deepEqual([second.keeper, second.pid], [first.third, first.pid]);
      const scrubbed = await first.own.node.cli(["vm", "scrub", "db", "--wait"]);
      assert.match(scrubbed.stdout, /both copies are equal/, scrubbed.stderr);

      // Now no node is left for a copy.
      await writeThrough(context, second, "failing", driveOf(second.keeper));
      await waitFor("a problem that names the drive", async () => {
        const { problems } = await first.own.client(ProblemService).listProblems({ allProjects: true });
        return problems.some(({ title, reason }) => `${title} ${reason}`.includes(`drive of ${second.keeper.id}`));
      });
      await awaitWrites(second, 5);
      assert.deepEqual(await first.own.hypervisorPids(), [first.pid]);
    },
  );
});

/** The guest must go on writing, for which its copy must end. */
async function writeThrough(context: TestContext, guest: Guest, how: DriveFailure, drive: FailingDrive): Promise<void> {
  await awaitWrites(guest, 3);
  await drive.fail(how);
  let last = { write: await readLastWrite(guest), timeMs: performance.now() };
  const wanted = last.write + 20;
  let longestMs = 0;
  await waitFor(`write ${wanted}`, async () => {
    const now = { write: await readLastWrite(guest), timeMs: performance.now() };
    longestMs = Math.max(longestMs, now.timeMs - last.timeMs);
    if (now.write > last.write) last = now;
    return now.write >= wanted;
  });
  context.diagnostic(`${how}: the longest pause between two writes was ${Math.round(longestMs)} ms`);
  const [vm] = await guest.own.vms();
  assert.ok(vm?.diskCopy?.state !== "complete" || vm.diskCopy.nodeId !== guest.keeper.id);
}
