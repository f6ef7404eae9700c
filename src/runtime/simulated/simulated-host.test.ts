import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeDisk } from "#disks/rules/vm-volumes.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { aLaunchRequest } from "#test/support/simulated-hosts.ts";
import { serveLocally } from "#disks/protocol/copy-receiver.ts";
import { sendFile } from "#disks/protocol/file-session.ts";
import type { CopyRoute } from "../other-hosts.ts";
import type { LaunchRequest, Machine } from "../runtime.ts";
import { createSimulatedHost } from "./create-simulated-host.ts";
import { EMPTY, GARBAGE, type HostEvent, type SimulatedHost } from "./simulated-host.ts";
import { HostFiles } from "#disks/memory/host-files.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { succeeds } from "#base/waiting.ts";
import { UNKNOWN_DISK_LIMIT } from "#disks/rules/copy-limits.ts";

const never = new AbortController().signal;
const request = aLaunchRequest("vm");
const gracefully = { timeoutMs: 1000, force: false };

/** Two hosts, on which nothing takes time. */
function createPair() {
  const clock = createManualClock();
  const reachable = new Map<string, SimulatedHost>();
  const events: HostEvent[] = [];

  function createNode(nodeId: string) {
    const host = createSimulatedHost({
      clock,
      reach: (id) => reachable.get(id),
      onEvent: (event) => events.push(event),
    });
    reachable.set(nodeId, host);
    let isKilled = false;
    const runtime = host.createRuntime(
      {
        ...clock,
        async delay(delayMs, signal) {
          await clock.delay(delayMs, signal);
          if (isKilled) await new Promise(() => undefined);
        },
      },
      strictTasks(),
    );
    return {
      host,
      killDaemon: () => void (isKilled = true),
      runtime,
      async launch(changes: Partial<LaunchRequest> = {}): Promise<Machine> {
        const machine = await runtime.launch({ ...request, ...changes }, never);
        await clock.advance(0);
        return machine;
      },
      write: (content: number, sync = true) => host.guests.get("vm")?.write(() => content, { sync }),
      contents: () => Object.fromEntries(host.storedDisks().map(({ path, content }) => [path, content])),
      data: () => host.storedDisks().find(({ path }) => path === "vms/vm/data") ?? assert.fail("the disk is missing"),
    };
  }

  const here = createNode("here");
  const there = createNode("there");
  const route: CopyRoute = {
    epoch: 2,
    nodeId: "there",
    host: "there",
    connect: () => there.runtime.openCopy("vm", () => UNKNOWN_DISK_LIMIT),
  };
  /** The protocol of copies polls, so time must pass. */
  async function meanwhile<T>(work: Promise<T>): Promise<T> {
    let isOver = false;
    void succeeds(work).then(() => (isOver = true));
    for (await clock.advance(0); !isOver;) await clock.advance(10);
    return work;
  }
  async function beginCopy(machine: Machine): Promise<void> {
    await there.runtime.keepCopy({ ...request, epoch: route.epoch }, never);
    await meanwhile(machine.diskCopy.begin(route, {}, never));
  }
  const lastSynced = () => events.findLast((event) => event.kind === "synced")?.disks[0]?.content;
  return { clock, reachable, here, there, route, meanwhile, beginCopy, lastSynced };
}

test("a power loss drops the writes that were not synced, and the loss of the guardian drops none", async () => {
  const { here } = createPair();
  await here.launch();
  here.write(1);
  here.write(2, false);
  here.host.loseGuardian();
  assert.equal(here.data().content, 2);
  here.host.losePower();
  assert.equal(here.data().content, 1);
});

test("after a power loss, the guardian knows only the guests whose records were old enough", async () => {
  const { here, clock } = createPair();
  await here.launch();
  await clock.advance(60_000);
  await here.launch({ vmId: "young" });
  here.host.losePower();
  const recovered = await here.host.createRuntime(clock, strictTasks()).recover();
  assert.partialDeepStrictEqual(recovered, [{ vmId: "vm", exit: { cause: "host_rebooted" } }]);
  assert.equal(recovered.length, 1);
});

test("a power loss undoes a removal, unless a durable change has followed it", () => {
  const files = new HostFiles(createManualClock());
  const folder = new Map([["data", EMPTY]]);
  files.unlink(folder, "data");
  files.losePower();
  assert.ok(folder.has("data"));
  files.unlink(folder, "data");
  files.syncJournal();
  files.losePower();
  assert.ok(!folder.has("data"));
});

test("a power loss does not bring back a disk set that was deleted", async () => {
  const { here } = createPair();
  await (await here.launch()).shutdown(gracefully);
  await here.runtime.diskSets.deactivate("vm", "set");
  await here.runtime.diskSets.remove("vm", "set");
  here.host.losePower();
  assert.deepEqual(here.contents(), {});
});

test("a persistent disk that is missing is not replaced by an empty one", async () => {
  const { here } = createPair();
  await (await here.launch()).shutdown(gracefully);
  here.data().destroy();
  await assert.rejects(here.launch({ hasDisks: true }), { code: "DISK_MISSING" });
});

test("a root disk is replaced only on request, and is kept until the guest is ready with the new one", async () => {
  const { here } = createPair();
  const imageOf = (digest: string): LaunchRequest["image"] => ({
    ...request.image,
    digest,
    disk: { path: "/disk", format: "raw", firmware: "bios" },
  });
  const first = await here.launch({ image: imageOf("old") });
  here.write(1);
  await first.shutdown(gracefully);
  await assert.rejects(here.launch({ image: imageOf("new"), hasDisks: true }), { code: "VM_STATE_CONFLICT" });
  const second = await here.launch({ image: imageOf("new"), hasDisks: true, rootResetTimeMs: 1 });
  await second.deletePreviousRoots();
  assert.deepEqual(here.contents(), { "vms/vm/data": 1, "vms/vm/root": EMPTY });
});

test("writes reach the copy without the daemons, until the copy is closed", async () => {
  const { here, there, clock, beginCopy, lastSynced } = createPair();
  const machine = await here.launch();
  here.write(1);
  await beginCopy(machine);
  here.killDaemon();
  there.killDaemon();
  here.write(2);
  assert.deepEqual([there.data().content, lastSynced()], [2, 2]);
  await there.host.createRuntime(clock, strictTasks()).closeCopy("vm");
  here.write(3);
  assert.deepEqual([there.data().content, lastSynced()], [2, 2]);
});

test("writes wait while the copy is away, and continue when it answers or ends", async () => {
  const { here, there, clock, reachable, beginCopy, lastSynced } = createPair();
  const machine = await here.launch();
  await beginCopy(machine);
  const failure = assert.rejects(machine.diskCopy.keep(never), { code: "NODE_UNREACHABLE" });
  reachable.delete("there");
  here.write(1);
  here.write(2);
  await clock.advance(10_000);
  assert.deepEqual([here.data().content, lastSynced()], [1, undefined]);
  reachable.set("there", there.host);
  await clock.advance(2000);
  assert.deepEqual([there.data().content, lastSynced()], [1, 1]);
  reachable.delete("there");
  here.write(3);
  await clock.advance(22_000);
  await failure;
  assert.equal(lastSynced(), 1);
  await machine.diskCopy.end();
  assert.deepEqual([there.data().content, lastSynced()], [1, 3]);
});

test("the next guest continues a copy only after a clean end, and only with the same disks", async () => {
  const { here, there, route, meanwhile, beginCopy } = createPair();
  const first = await here.launch();
  await beginCopy(first);
  await first.shutdown(gracefully);
  const copy = await first.diskCopy.atRest();
  const second = await here.launch({ hasDisks: true, copy });
  here.write(1);
  assert.equal(there.data().content, EMPTY);
  await meanwhile(second.diskCopy.begin(route, { isComplete: true }, never));
  assert.equal(there.data().content, 1);
  await second.kill("boot_timeout");
  assert.equal(await second.diskCopy.atRest(), undefined);
  const third = await here.launch({ hasDisks: true, copy });
  await assert.rejects(third.diskCopy.begin(route, { isComplete: true }, never), { code: "VM_STATE_CONFLICT" });
});

test("only a scrub notices a copy that has rotted, and later writes do not heal it", async () => {
  const { here, there, meanwhile, beginCopy } = createPair();
  const machine = await here.launch();
  await beginCopy(machine);
  there.data().rot();
  here.write(1);
  assert.deepEqual([there.data().content, await there.runtime.checkCopy("vm", "idle")], [GARBAGE, undefined]);
  assert.partialDeepStrictEqual(await meanwhile(machine.diskCopy.scrub({ isUrgent: true }, never)), [{ disk: "data" }]);
  there.data().destroy();
  assert.match((await there.runtime.checkCopy("vm", "idle")) ?? "", /missing/);
});

test("a copy has the snapshots from before and after its beginning", async () => {
  const { here, there, route, beginCopy } = createPair();
  const machine = await here.launch();
  here.write(1);
  await here.runtime.changeSnapshots("vm", { kind: "create", name: "one", operationId: "a" });
  here.write(2);
  await beginCopy(machine);
  await here.runtime.changeSnapshots("vm", { kind: "create", name: "two", operationId: "b" }, route);
  for (const [index, name] of ["one", "two"].entries()) {
    await there.runtime.changeSnapshots("vm", { kind: "restore", name, operationId: name });
    assert.equal(there.data().content, index + 1);
  }
});

test("a guest arrives with its last write, and not before it was sent", async () => {
  const { here, there, beginCopy } = createPair();
  const machine = await here.launch();
  const { migration } = machine;
  here.write(1, false);
  await beginCopy(machine);
  const arriving = await there.launch({ arriving: migration.state });
  await assert.rejects(arriving.migration.arrive(), /not arrived completely/);
  here.write(2, false);
  await migration.send(arriving.migration.openArrival, never);
  here.write(3);
  await arriving.migration.arrive();
  assert.partialDeepStrictEqual(there.host.guests.get("vm")?.disks, [{ content: 2 }]);
  assert.deepEqual([here.host.guests.get("vm")?.state, there.host.guests.get("vm")?.state], ["halted", "ready"]);
});

test("a new daemon kills a machine that waits for a guest, and the sender's guest runs on", async () => {
  const { here, there, clock } = createPair();
  const { migration } = await here.launch();
  const arriving = await there.launch({ arriving: migration.state });
  await there.host.createRuntime(clock, strictTasks()).recover();
  await assert.rejects(migration.send(arriving.migration.openArrival, never), { code: "NODE_UNREACHABLE" });
  assert.deepEqual([here.host.guests.get("vm")?.state, there.host.guests.size], ["ready", 0]);
});

test("a volume takes its data to another host", async () => {
  const { here, there } = createPair();
  const diskOf = (sourceSetId: string): VolumeDisk => ({
    name: "shared",
    sizeBytes: 1 << 20,
    kind: "persistent",
    volume: { id: "volume", sourceSetId, nextSetId: "set", timeMs: 7, slot: 0, copies: 1, state: "attached" },
  });
  await here.launch();
  await here.runtime.volumes.stage("vm", diskOf(""));
  await here.runtime.volumes.plug("vm", diskOf(""));
  here.write(1, false);
  await here.runtime.volumes.unplug("vm", diskOf(""));
  assert.equal(await here.runtime.volumes.release("vm", diskOf("")), true);
  here.host.losePower();
  await there.launch();
  await assert.rejects(there.runtime.volumes.stage("vm", diskOf("set")), { code: "DISK_MISSING" });
  const file = { volumeId: "volume", diskSetId: "set", maximumBytes: Infinity };
  const stream = serveLocally((_epoch, ...asked) => there.runtime.volumes.receive(file, ...asked));
  await sendFile({
    files: here.runtime.volumes,
    file,
    stream,
    clock: createManualClock(),
    signal: new AbortController().signal,
  });
  await there.runtime.volumes.stage("vm", diskOf("set"));
  await there.runtime.volumes.plug("vm", diskOf("set"));
  assert.equal(there.contents()["vms/vm/shared"], 1);
});

test("a backup reads one moment until it gives way, and a restored VM starts only after the commit", async () => {
  const { here, there } = createPair();
  await here.launch();
  here.write(1);
  const { parts } = await here.runtime.backups.read(request, never);
  here.write(2);
  const readAll = (): number[] => parts.map((part) => here.host.readPart(part));
  assert.deepEqual(readAll(), [1]);
  await here.runtime.changeSnapshots("vm", { kind: "create", name: "one", operationId: "a" });
  assert.throws(readAll, { code: "BACKUP_INTERRUPTED" });

  await there.runtime.backups.restore({ ...request, parts, dataBytes: 0 }, never);
  await assert.rejects(there.launch(), /not restored completely/);
  const restore = await there.runtime.backups.restore({ ...request, parts, dataBytes: 0 }, never);
  for (const part of restore.parts) there.host.writePart(part, 1);
  await restore.commit();
  await there.launch({ hasDisks: true });
  assert.deepEqual(there.contents(), { "vms/vm/data": 1 });
});
