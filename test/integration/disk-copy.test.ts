/**
 * Copies of a disk with the real QEMU, relay and qemu-nbd, while a client writes like a guest. `BLIXARD_TEST_FAULTS=200`
 * makes the test of faults a long one.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { mkdir, open, readFile, rm, truncate, utimes, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { succeeds } from "#base/waiting.ts";
import { noSnapshots } from "#disks/rules/vm-snapshot.ts";
import { connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { endProcess, signalProcess } from "#process/kill-ladder.ts";
import { openCopySession } from "#disks/protocol/copy-session.ts";
import { CONTROL_SOCKET } from "#disks/qemu/relay-protocol.ts";
import { connectSecurely } from "#disks/qemu/secure-nbd.ts";
import type { CopyAtRest } from "#runtime/runtime.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { type CopyHost, createCopyScene } from "#test/support/copy-scene.ts";
import { diskSetId } from "#test/support/placement-fixtures.ts";
import { never } from "#test/support/qemu-scene.ts";
import { createSeededRandom, type SeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 2 ** 20;
const SIZE_BYTES = 16 * MEBIBYTE;
const BLOCK_BYTES = 4096;
const FAULTS = Number(process.env["BLIXARD_TEST_FAULTS"] ?? 9);
const SEED = testSeed();

const scrub = (host: CopyHost) => host.mirror.scrub({ isUrgent: true }, never);
const fileOf = (root: string): string => join(root, "guest", "disk-data.qcow2");

async function write(guest: NbdClient, offset: number, data: Buffer): Promise<void> {
  await guest.write(offset, data);
  await guest.flush();
}

async function signalHelper(host: CopyHost, signal: NodeJS.Signals): Promise<void> {
  const identity = await host.helperProcess();
  if (identity !== undefined) signalProcess(identity, signal);
}

test("a copy catches up by differences after a crash and after a failover, and leaves the older disks as they are", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const expected = randomBytes(SIZE_BYTES);
  async function change(guest: NbdClient, firstOffset: number): Promise<void> {
    for (let offset = firstOffset; offset < SIZE_BYTES; offset += 100 * BLOCK_BYTES) {
      const data = offset === firstOffset ? Buffer.alloc(BLOCK_BYTES) : randomBytes(BLOCK_BYTES);
      data.copy(expected, offset);
      await write(guest, offset, data);
    }
  }
  await write(await first.startGuest(), 0, expected);
  await second.keep(2);
  assert.ok((await first.mirror.begin(second.route, {}, never)) > SIZE_BYTES);

  await first.killGuest();
  await change(await first.startGuest(), 0);
  await second.keep(3);
  const older = fileOf(join(second.files.directory.older, diskSetId(2)));
  const before = hash("sha256", await readFile(older));
  const afterCrash = await first.mirror.begin(second.route, {}, never);
  assert.ok(afterCrash < SIZE_BYTES / 20, `${afterCrash} bytes`);
  assert.equal(hash("sha256", await readFile(older)), before);

  await first.crash();
  const moved = await second.startGuest();
  assert.ok(expected.equals(await moved.read(0, SIZE_BYTES)));
  await change(moved, 7 * BLOCK_BYTES);
  await first.keep(4);
  const afterFailover = await second.mirror.begin(first.route, {}, never);
  assert.ok(afterFailover < SIZE_BYTES / 20, `${afterFailover} bytes`);
  await second.crash();
  assert.ok(expected.equals(await (await first.startGuest()).read(0, SIZE_BYTES)));
});

test("a copy continues after a clean shutdown, unless somebody has touched a disk, and no write passes it by", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  async function startAndWrite(copy: CopyAtRest | undefined) {
    const writing = write(await first.startGuest(copy), 0, randomBytes(BLOCK_BYTES));
    await first.startDaemon();
    assert.equal(await Promise.race([writing, delay(200, "it waits")]), "it waits");
    return { writing, begun: first.mirror.begin(second.route, { isComplete: true }, never) };
  }
  await first.startGuest();
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  await writeFile(second.files.directory.snapshots, "a restore that has failed on the first host");
  const same = await startAndWrite(await first.shutDownGuest());
  assert.equal(await same.begun, 0);
  await same.writing;
  assert.equal(await readFile(second.files.directory.snapshots, "utf8"), JSON.stringify(noSnapshots));
  assert.deepEqual(await scrub(first), []);

  const atRest = await first.shutDownGuest();
  await utimes(fileOf(first.files.directory.root), 1, 1);
  const other = await startAndWrite(atRest);
  await assert.rejects(other.begun, { code: "VM_STATE_CONFLICT" });
  await assert.rejects(first.mirror.requireComplete(), /has ended/);
  await first.mirror.end();
  await other.writing;
  assert.equal(await first.shutDownGuest(), undefined);
});

test("writes go on without both daemons, wait for a server that hangs, and continue when the copy ends", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  first.stopDaemon();
  second.stopDaemon();
  await write(guest, 0, randomBytes(MEBIBYTE));

  await Promise.all([first.startDaemon(), second.startDaemon()]);
  assert.equal(await first.mirror.begin(second.route, { isComplete: true }, never), 0);
  assert.deepEqual(await scrub(first), []);
  await signalHelper(second, "SIGSTOP");
  const waiting = write(guest, 0, randomBytes(BLOCK_BYTES));
  assert.equal(await Promise.race([waiting, delay(300, "it waits")]), "it waits");
  await signalHelper(second, "SIGKILL");
  await waiting;
  await waitFor("the wait to be reported", () => first.events.some(({ kind }) => kind === "copy_waited"));
  assert.deepEqual(await scrub(first), []);

  await signalHelper(second, "SIGSTOP");
  const alone = write(guest, 0, randomBytes(BLOCK_BYTES));
  await first.mirror.end();
  await alone;
  await assert.rejects(first.mirror.begin(second.route, { isComplete: true }, never), /cannot be continued/);
});

/** What happens to the relay around the end of a copy, and whether QEMU's job then has to end by force. */
const RELAY_TROUBLES: Readonly<Record<string, { cause(host: CopyHost): Promise<unknown>; force: boolean }>> = {
  works: { cause: async () => {}, force: false },
  "was killed": { cause: killRelay, force: false },
  hangs: { cause: (host) => signalHelper(host, "SIGSTOP"), force: false },
  "is killed meanwhile": { cause: killRelayAtCancel, force: false },
  "is killed meanwhile, and the daemon restarts": {
    async cause(host) {
      await killRelayAtCancel(host);
      const { onCommand } = host;
      host.onCommand = (command, args) => (command === "job-dismiss" ? host.stopDaemon() : onCommand(command, args));
      await assert.rejects(host.mirror.end());
      host.onCommand = () => {};
      await host.startDaemon();
    },
    force: false,
  },
  "cannot start again": {
    async cause(host) {
      await killRelay(host);
      const socket = join(host.files.directory.root, CONTROL_SOCKET);
      await rm(socket);
      await mkdir(join(socket, "in the way"), { recursive: true });
    },
    force: true,
  },
};

async function killRelay(host: CopyHost): Promise<void> {
  await endProcess((await host.helperProcess()) ?? assert.fail(), { graceMs: 0 });
}

async function killRelayAtCancel(host: CopyHost): Promise<void> {
  const [relay, { onCommand }] = [(await host.helperProcess()) ?? assert.fail(), host];
  host.onCommand = (command, args) => {
    onCommand(command, args);
    if (command !== "block-job-cancel") return;
    signalProcess(relay, "SIGKILL");
    // QEMU then waits for a write that only the next relay can confirm.
    void succeeds(host.qemu.guest.write(2 * MEBIBYTE, randomBytes(BLOCK_BYTES)));
  };
}

for (const [trouble, { cause, force }] of Object.entries(RELAY_TROUBLES)) {
  test(`a copy ends ${force ? "by" : "without"} force if its relay ${trouble}, and the guest writes on`, async () => {
    await using scene = await createCopyScene(SIZE_BYTES);
    const [first, second] = scene.hosts;
    const guest = await first.startGuest();
    await second.keep(2);
    await first.mirror.begin(second.route, {}, never);
    await first.startDaemon();
    const forces: unknown[] = [];
    first.onCommand = (command, args) => command === "block-job-cancel" && forces.push(args?.["force"]);
    await signalHelper(second, "SIGSTOP");
    await cause(first);
    const writer = new Writer(createSeededRandom(SEED), 64);
    if (!force) writer.start(guest);
    await first.mirror.end();
    assert.deepEqual(forces, [force]);
    await writer.stop();
    await write(guest, MEBIBYTE, randomBytes(BLOCK_BYTES));
    await writer.check(guest);
  });
}

test("a scrub finds data that has changed by itself, and nothing else while the guest writes", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  const precious = randomBytes(BLOCK_BYTES);
  await write(guest, 100 * BLOCK_BYTES, precious);
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  const writer = new Writer(createSeededRandom(SEED), 64);
  writer.start(guest);
  assert.deepEqual(await scrub(first), []);
  const path = fileOf(second.files.directory.root);
  await using file = await open(path, "r+");
  await file.write("rotten", (await readFile(path)).indexOf(precious));
  assert.deepEqual(await scrub(first), [{ disk: "data", bytes: BLOCK_BYTES }]);
  await writer.stop();
});

test("only the holder of the newest ticket reaches a copy, and only with encryption", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [, host] = scene.hosts;
  await host.keep(2);
  const clock = createSystemClock({ keepsAlive: true });
  using session = openCopySession(host.route, clock, never);
  const getTicket = async () => {
    const { ticket = assert.fail() } = await session.ask({ kind: "ticket", disk: "data", sizeBytes: 0 });
    return { ...ticket, host: host.route.host };
  };
  const [{ key }, ticket] = [await getTicket(), await getTicket()];
  await assert.rejects(connectSecurely({ ...ticket, key }));
  await assert.rejects(connectNbd(connect(ticket), ""));
  (await connectSecurely(ticket)).destroy();

  using stale = openCopySession({ ...host.route, epoch: 1 }, clock, never);
  await assert.rejects(stale.ask({ kind: "reset" }), { code: "NODE_UNREACHABLE" });
  using next = openCopySession(host.route, clock, never);
  await next.ask({ kind: "reset" });
  await assert.rejects(session.ask({ kind: "write", disk: "data", ranges: [] }), { code: "NODE_UNREACHABLE" });
});

test("the server of a copy finds its parameters for Diffie-Hellman, so it need not search for a prime", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [, host] = scene.hosts;
  await host.keep(2);
  using session = openCopySession(host.route, createSystemClock({ keepsAlive: true }), never);
  await session.ask({ kind: "ticket", disk: "data", sizeBytes: 0 });
  const folder = join(host.files.directory.root, "key-data");
  const credentials = `--object=tls-creds-psk,id=tls,endpoint=server,dir=${folder}`;
  const load = () => promisify(execFile)("qemu-img", ["info", credentials, "null-co://"]);
  await load();
  await truncate(join(folder, "dh-params.pem"), 100);
  await assert.rejects(load(), /Unable to load DH parameters/);
});

test("wherever a daemon ends while the guest is halted for a snapshot, the guest does not run without its copy", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second] = scene.hosts;
  const guest = await first.startGuest();
  await second.keep(2);
  await first.mirror.begin(second.route, {}, never);
  let steps = 0;
  for (let isDone = false; !isDone; steps++) {
    let commands = 0;
    first.onCommand = () => commands++ === steps && first.stopDaemon();
    isDone = await succeeds(first.mirror.whileDetached(async () => {}));
    first.onCommand = () => {};
    await first.startDaemon();
    await first.mirror.beforeRunning();
    const writing = write(guest, steps * BLOCK_BYTES, randomBytes(BLOCK_BYTES));
    await Promise.all([writing, first.mirror.begin(second.route, { isComplete: true }, never)]);
  }
  assert.ok(steps > 8, `only ${steps} steps`);
  assert.deepEqual(await scrub(first), []);
});

for (const survivor of ["complete", "next", "promoted"] as const) {
  test(`while a copy is replaced, the ${survivor} one misses no write, also if the relay and the daemon crash`, async () => {
    await using scene = await createCopyScene(SIZE_BYTES);
    const [first, second, third] = scene.hosts;
    const guest = await first.startGuest();
    await write(guest, SIZE_BYTES / 2, randomBytes(SIZE_BYTES / 2));
    const writer = new Writer(createSeededRandom(SEED), SIZE_BYTES / BLOCK_BYTES);
    async function writeMore(): Promise<void> {
      const count = writer.count + 20;
      await waitFor("more writes", () => writer.count > count);
    }
    writer.start(guest);
    await Promise.all([second.keep(2), third.keep(3)]);
    await first.mirror.begin(second.route, {}, never);
    assert.ok((await first.mirror.beginNext(third.route, {}, never)) > SIZE_BYTES / 4);
    first.stopDaemon();
    await writeMore();
    await killRelay(first);
    await first.startDaemon();
    if (survivor === "promoted") {
      await second.crash();
      assert.equal(await first.mirror.begin(third.route, { isComplete: true }, never), 0);
      assert.deepEqual(await scrub(first), []);
    } else {
      await first.mirror.begin(second.route, { isComplete: true, nextEpoch: 3 }, never);
      assert.equal(await first.mirror.beginNext(third.route, {}, never), 0);
      void succeeds(first.mirror.keepNext(third.route, first.lifetime));
    }
    await writeMore();
    await first.crash();
    await writer.stop();
    await writer.check(await (survivor === "complete" ? second : third).startGuest());
  });
}

test("a next copy that hangs ends alone, and a later one replaces the copy for snapshots and restarts", async () => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const [first, second, third] = scene.hosts;
  const guest = await first.startGuest();
  await Promise.all([second.keep(2), third.keep(3)]);
  await first.mirror.begin(second.route, {}, never);
  await first.mirror.beginNext(third.route, {}, never);
  await signalHelper(third, "SIGSTOP");
  const waiting = write(guest, 0, randomBytes(BLOCK_BYTES));
  const failing = Promise.race([waiting, first.mirror.keep(first.lifetime), first.mirror.keepNext(third.route, never)]);
  await assert.rejects(failing, /the drive of the copy hangs or is too slow/);
  await first.mirror.begin(second.route, { isComplete: true }, never);
  await waiting;
  assert.deepEqual(await scrub(first), []);
  await assert.rejects(first.mirror.begin(third.route, { isComplete: true }, never), /cannot be continued/);

  await signalHelper(third, "SIGKILL");
  await third.keep(4);
  await first.mirror.beginNext(third.route, {}, never);
  await first.mirror.begin(third.route, { isComplete: true }, never);
  await second.crash();
  await first.mirror.whileDetached(async () => {});
  await write(guest, BLOCK_BYTES, randomBytes(BLOCK_BYTES));
  assert.deepEqual(await scrub(first), []);
  assert.equal((await first.shutDownGuest())?.epoch, 4);
});

/** Writes numbered blocks, four at a time, and remembers which are acknowledged. */
class Writer {
  readonly #random: SeededRandom;
  readonly #blockCount: number;
  readonly #acknowledged = new Map<number, number>();
  #number = 0;
  #isRunning = false;
  #loops: Promise<unknown> = Promise.resolve();

  constructor(random: SeededRandom, blockCount: number) {
    this.#random = random;
    this.#blockCount = blockCount;
  }

  get count(): number {
    return this.#number;
  }

  start(guest: NbdClient): void {
    this.#isRunning = true;
    this.#loops = Promise.allSettled([0, 1, 2, 3].map((lane) => this.#write(guest, lane)));
  }

  async #write(guest: NbdClient, lane: number): Promise<void> {
    while (this.#isRunning) {
      const [block, number] = [4 * Math.floor((this.#random.next() * this.#blockCount) / 4) + lane, ++this.#number];
      await write(guest, block * BLOCK_BYTES, Buffer.from(new Uint32Array(BLOCK_BYTES / 4).fill(number).buffer));
      this.#acknowledged.set(block, number);
      await delay(5);
    }
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loops;
  }

  /** A later write may have arrived without its acknowledgement. */
  async check(guest: NbdClient): Promise<void> {
    const disk = await guest.read(0, SIZE_BYTES);
    for (const [block, number] of this.#acknowledged) {
      const found = Math.min(...[0, BLOCK_BYTES - 4].map((at) => disk.readUInt32LE(block * BLOCK_BYTES + at)));
      assert.ok(found >= number, `block ${block} has write ${found}, but write ${number} was acknowledged`);
    }
  }
}

test(`no acknowledged write is lost in ${FAULTS} faults while copies catch up (seed ${SEED})`, async (t) => {
  await using scene = await createCopyScene(SIZE_BYTES);
  const random = createSeededRandom(SEED);
  const writer = new Writer(createSeededRandom(SEED + 1), SIZE_BYTES / BLOCK_BYTES);
  let [owner, keeper] = scene.hosts;
  let epoch = 1;
  /** This copy was the last complete one. */
  let earlierEpoch: number | undefined;
  /** What the store says. */
  let state: "copying" | "complete" | "ended" = "ended";
  let copying = Promise.resolve();
  let over = new AbortController();
  const counts = new Map<string, number>();

  /** As the agent does. */
  function follow(): void {
    over = new AbortController();
    const signal = AbortSignal.any([over.signal, owner.lifetime]);
    const { mirror } = owner;
    copying = (async () => {
      const isComplete = await succeeds(
        mirror.begin(keeper.route, { isComplete: state === "complete", earlierEpoch }, signal),
      );
      if (signal.aborted) return;
      state = isComplete ? "complete" : "ended";
      if (isComplete) earlierEpoch = epoch;
      else await succeeds(mirror.end());
    })();
  }

  async function interrupt(): Promise<void> {
    over.abort();
    await copying;
  }

  async function boot(): Promise<void> {
    await Promise.all([interrupt(), writer.stop()]);
    state = "ended";
    const guest = await owner.startGuest();
    await writer.check(guest);
    writer.start(guest);
  }

  async function newCopy(): Promise<void> {
    await interrupt();
    const isContinued = earlierEpoch === epoch;
    await keeper.keep(++epoch, { isContinued });
    for (const set of (await keeper.diskSets.listIdle(keeper.files.vmId)).slice(0, -1)) {
      await keeper.diskSets.remove(keeper.files.vmId, set.id);
    }
    state = "copying";
    follow();
  }

  const faults: Readonly<Record<string, () => Promise<unknown>>> = {
    async "the guest reboots"() {
      // It shuts down only when its writes are confirmed.
      await Promise.all([copying, writer.stop()]);
      await interrupt();
      const atRest = await owner.shutDownGuest();
      if (state !== "complete" || atRest === undefined) return boot();
      const guest = await owner.startGuest(atRest);
      await writer.check(guest);
      writer.start(guest);
      follow();
    },
    "the guest crashes": () => owner.killGuest().then(boot),
    async "the VM's node crashes"() {
      await owner.crash();
      await interrupt();
      if (state === "complete") [owner, keeper] = [keeper, owner];
      await boot();
    },
    "the copy's node crashes": () => keeper.crash().then(() => keeper.startDaemon()),
    async "the copy is given up"() {
      await interrupt();
      state = "ended";
      await owner.mirror.end();
    },
    async "the VM's daemon restarts"() {
      owner.stopDaemon();
      await copying;
      await owner.startDaemon();
      await (state === "ended" ? owner.mirror.end() : Promise.resolve(follow()));
    },
    "the copy's daemon restarts": () => keeper.startDaemon(),
    "the relay is killed": () => signalHelper(owner, "SIGKILL"),
    "the server is killed": () => signalHelper(keeper, "SIGKILL"),
  };

  await boot();
  const names = Object.keys(faults);
  for (let round = 0; round < FAULTS; round++) {
    if (state === "ended") await newCopy();
    await (random.chance(0.4) ? copying : delay(random.between(0, 500)));
    const name = round < names.length ? (names[(SEED + round) % names.length] ?? "") : random.pick(names);
    const moment = `${name} (${state})`;
    counts.set(moment, (counts.get(moment) ?? 0) + 1);
    await faults[name]?.();
  }
  await waitFor("a complete copy", async () => {
    if (state === "ended") await newCopy();
    await copying;
    return state === "complete";
  });
  await writer.stop();
  assert.deepEqual(await scrub(owner), []);
  await owner.crash();
  await writer.check(await keeper.startGuest());
  t.diagnostic(`${writer.count} writes; ${[...counts].map(([moment, count]) => `${count} × ${moment}`).join(", ")}`);
});
