/**
 * Real guests write all the time, while the file system below them really fails. It has the whole data directory, so
 * the daemon, the guardian and the member of the store suffer with them.
 */
import assert from "node:assert/strict";
import { open, rm } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { type Problem, ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { readProcessStat } from "#process/identity.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { type DriveFailure, type FailingDrive, mountFailingDrive } from "#test/support/failing-drive.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import {
  awaitWrites,
  createWriter,
  expectAllWrites,
  findGuest,
  type Guest,
  readLastWrite,
} from "./support/copied-writer.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

interface Stage {
  readonly cluster: TestCluster;
  readonly context: TestContext;
  readonly driveOf: (machine: ClusterMachine) => FailingDrive;
}

/** The writer only overwrites one block, so a full drive would not stop it. */
const GROW = ["sh", "-c", "dd if=/dev/urandom of=/dev/sda bs=1M seek=4 count=8 conv=fsync >/dev/null 2>&1 &"];

async function withDrives(context: TestContext, work: (stage: Stage) => Promise<void>): Promise<void> {
  const drives = new Map<ClusterMachine, FailingDrive>();
  await withCluster(
    context,
    {
      nodes: 3,
      driver: "qemu",
      async prepare(machine, network) {
        const { dataDirectory, watch } = machine.node;
        // Each part that uses the drive complains in its own words.
        watch.expectError(/./);
        drives.set(machine, await mountFailingDrive(dataDirectory, { prefix: network.prefix(machine.number) }));
      },
    },
    async (cluster) => {
      await using mounted = new AsyncDisposableStack();
      for (const drive of drives.values()) mounted.use(drive);
      await importDemoImage(cluster.machine(1).node);
      await work({ cluster, context, driveOf: (machine) => drives.get(machine) ?? assert.fail("it has no drive") });
    },
  );
}

test("the copy takes over from a drive that fails, and from a file that is damaged", (context) =>
  withDrives(context, async (stage) => {
    await createWriter(stage.cluster.machine(1).node);
    await damageAtStart(stage, (path) => rm(path));
    await damageAtStart(stage, overwriteHeader);
    await loseDrive(stage, "failing", /Input\/output error/);
    await loseDrive(stage, "full", /No space left on device/);
    await loseDrive(stage, "read_only", /Read-only file system|Input\/output error/);
    await loseDrive(stage, "hanging", /a write has taken more than/);
    await loseDriveWithoutDaemon(stage);
    await refuseWritesToFile(stage);
  }));

test("a VM with one copy is a problem while its drive fails, and continues afterwards", (context) =>
  withDrives(context, async ({ cluster, driveOf }) => {
    const { node } = cluster.machine(1);
    const settings = "--image demo --memory 128MiB --disk name=data,size=16MiB,persistent --wait";
    await node.json(["vm", "create", "files", ...settings.split(" ")]);
    const vm = await cluster.machine(1).waitForVm("the VM", ({ status }) => status?.state === VmState.RUNNING);
    const own = cluster.machineOf(vm.status?.nodeId ?? "");
    const [other = assert.fail()] = cluster.others(own);
    const pids = await own.hypervisorPids();
    const file = diskFileOf({ vm, own });
    await driveOf(own).run("chattr", "+i", file);
    await node.json(["vm", "exec", "files", "--", "sh", "-c", `sleep 1 && ${GROW.at(-1)}`]).catch(() => undefined);
    const { reason, response } = await awaitProblem(other, "drive_failed", own, /files/);
    assert.match(reason, /Operation not permitted/);
    assert.match(response, /VM files has no second copy, and it has no backup/);
    await driveOf(own).run("chattr", "-i", file);
    await other.waitForVm("the guest to continue", ({ status }) => status?.state === VmState.RUNNING);
    assert.deepEqual(await own.hypervisorPids(), pids);
  }));

async function findWriter(cluster: TestCluster): Promise<Guest> {
  const guest = await findGuest(cluster);
  await awaitWrites(guest, 3);
  return guest;
}

async function loseDrive(stage: Stage, how: DriveFailure, error: RegExp): Promise<void> {
  const guest = await findWriter(stage.cluster);
  const { own, keeper } = guest;
  await expectTakeover(stage, guest, how, async () => {
    await stage.driveOf(own).fail(how);
    if (how === "full") await keeper.node.cli(["vm", "exec", "db", "--", ...GROW]);
  });
  assert.match((await awaitProblem(keeper, "drive_failed", own, /another node.*: db/)).reason, error);
  await replaceDrive(stage, own, how);
}

async function loseDriveWithoutDaemon(stage: Stage): Promise<void> {
  const guest = await findWriter(stage.cluster);
  await guest.own.killDaemon();
  await expectTakeover(stage, guest, "failing, without a daemon", () => stage.driveOf(guest.own).fail("failing"));
  await replaceDrive(stage, guest.own, "failing");
}

/** The node's probe passes, so only QEMU notices it. */
async function refuseWritesToFile(stage: Stage): Promise<void> {
  const guest = await findWriter(stage.cluster);
  const { own, keeper } = guest;
  await expectTakeover(stage, guest, "immutable", () => stage.driveOf(own).run("chattr", "+i", diskFileOf(guest)));
  await waitFor("the end of the old guest", () => readProcessStat(guest.pid) === undefined);
  await awaitProblem(keeper, "drive_failed", own, /db/);
}

async function damageAtStart(stage: Stage, damage: (path: string) => Promise<void>): Promise<void> {
  const guest = await findWriter(stage.cluster);
  const { own, keeper } = guest;
  await keeper.node.json(["vm", "stop", "db", "--wait"]);
  await damage(own.pathOf(diskFileOf(guest)));
  await expectTakeover(stage, guest, "damaged", () => keeper.node.json(["vm", "start", "db", "--wait"]));
  const { lastMove } = await findGuest(stage.cluster).then(({ vm }) => vm);
  assert.equal(lastMove?.reason, "disks_damaged");
}

async function overwriteHeader(path: string): Promise<void> {
  await using file = await open(path, "r+");
  await file.write(Buffer.alloc(4096, 1), 0, 4096, 0);
}

async function expectTakeover({ context }: Stage, guest: Guest, what: string, fail: () => Promise<unknown>) {
  const { keeper } = guest;
  const lastRead = await readLastWrite(guest);
  const startTimeMs = Date.now();
  await fail();
  const isThere = ({ status }: Vm): boolean => status?.nodeId === keeper.id && status.state === VmState.RUNNING;
  const { lastMove, status } = await keeper.waitForVm("the takeover", isThere);
  const [movedMs, launchedMs] = [lastMove?.time, status?.startTime].map((time) => timeFromMessage(time) - startTimeMs);
  context.diagnostic(`${what}: the leader decided after ${movedMs} ms, and QEMU ran after ${launchedMs} ms`);
  await awaitWrites({ ...guest, own: keeper }, 1);
  await expectAllWrites(guest, lastRead);
}

/** The machine is switched off for it, as for a new drive. No process can end while the drive hangs. */
async function replaceDrive({ cluster, driveOf }: Stage, machine: ClusterMachine, how: DriveFailure): Promise<void> {
  if (how === "hanging") await driveOf(machine).repair();
  await machine.crash();
  await driveOf(machine).repair();
  await machine.start();
  await cluster.waitForVoters();
}

function diskFileOf({ vm, own }: Pick<Guest, "vm" | "own">): string {
  return join(own.node.dataDirectory, "vms", vm.id, "guest", "disk-data.qcow2");
}

function awaitProblem(asked: ClusterMachine, kind: string, about: ClusterMachine, response: RegExp): Promise<Problem> {
  return waitFor(`the problem ${kind}`, async () => {
    const { problems } = await asked.client(ProblemService).listProblems({ allProjects: true });
    return problems.find(
      (each) => each.kind === kind && each.subject?.name === about.id && response.test(each.response),
    );
  });
}
