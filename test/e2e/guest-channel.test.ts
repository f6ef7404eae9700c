/**
 * The channel into a real guest. guest/agent/agent.test.ts tests the same program on the host, in more detail; here is
 * what needs a guest's kernel, QEMU or the guardian.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type Duplex, Readable } from "node:stream";
import { after, before, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { QemuRuntime } from "#runtime/qemu/qemu-runtime.ts";
import type { LaunchRequest, Machine } from "#runtime/runtime.ts";
import {
  contentOf,
  COUNT,
  firstLineOf,
  followCount,
  outputOf,
  piecesOf,
  resultOf,
  startScript,
} from "#test/support/guest-commands.ts";
import {
  createQemuScene,
  launchRequest,
  never,
  nextEvent,
  type QemuScene,
  saveTemplate,
  testImage,
} from "#test/support/qemu-scene.ts";
import { moveGuest } from "#test/support/move-guest.ts";
import { waitFor } from "#test/support/wait-for.ts";

let scene: QemuScene;
let runtime: QemuRuntime;
let request: LaunchRequest;
// One guest for all tests, because a boot is slow without KVM.
let machine: Machine;

async function launchReady(wanted: LaunchRequest): Promise<Machine> {
  const launched = await runtime.launch(wanted, never);
  assert.equal((await nextEvent(launched.events[Symbol.asyncIterator]())).kind, "ready");
  return launched;
}

before(async () => {
  scene = await createQemuScene();
  ({ runtime } = await scene.startRuntime());
  const path = join(scene.root, "disk.raw");
  await writeFile(path, Buffer.alloc(4 * 2 ** 20));
  request = launchRequest({ ...(await testImage()), disk: { path, format: "raw", firmware: "bios" } });
  machine = await launchReady(request);
});

after(() => scene.end());

const isInterrupted = { code: "GUEST_STREAM_INTERRUPTED" };

async function* endless(): AsyncGenerator<Uint8Array> {
  for (;;) yield await nextTurn(Buffer.alloc(100));
}

async function untilNoneRuns({ guest }: Machine, pattern: string): Promise<void> {
  await waitFor(`the end of ${pattern}`, async () => !(await outputOf(guest, "ps")).includes(pattern));
}

test("a command runs as root or another user, with a terminal, and knows where to send telemetry", async () => {
  const { guest } = machine;
  const description = await outputOf(guest, "id -u; pwd; echo $OTEL_EXPORTER_OTLP_ENDPOINT $TRACEPARENT");
  assert.equal(description, "0\n/root\nhttp://127.0.0.1:4318\n");
  assert.equal(await outputOf(guest, "id -u >/dev/fd/1 || id -u; id -g", { user: "70:80" }), "70\n80\n");
  assert.equal(await outputOf(guest, "stty size", { terminal: { columns: 100, rows: 30 } }), "30 100\r\n");
  const missing = await resultOf(await guest.run({ argv: ["no-such-program"] }, never));
  assert.deepEqual(missing.exit, { kind: "exited", code: 127 });
});

test("ending a command ends what it started, also in another session", async () => {
  const command = await startScript(machine.guest, "(setsid sleep 7001 &); echo started; sleep 7002");
  await firstLineOf(command);
  command[Symbol.dispose]();
  await untilNoneRuns(machine, "sleep 700");
});

test("64 commands run at once", async () => {
  const start = () => machine.guest.run({ argv: ["cat"] }, never);
  const commands = await Promise.all(Array.from({ length: 64 }, start));
  for (const [index, { stdin }] of commands.entries()) stdin.end(String(index));
  const results = await Promise.all(commands.map(resultOf));
  assert.deepEqual(
    results.map(({ stdout }) => Number(stdout)),
    [...commands.keys()],
  );
});

test("a file arrives and returns unchanged", async () => {
  const content = randomBytes(4 * 2 ** 20);
  await machine.guest.files().write("/tmp/data", piecesOf(content), { mode: 0o600 }, never);
  assert.ok(content.equals(await contentOf(machine.guest, "/tmp/data")));
  await outputOf(machine.guest, "rm /tmp/data");
});

test("a file system is measured, and is frozen until it is thawed, its time is over, or the node leaves", async () => {
  const { guest } = machine;
  await outputOf(guest, "mke2fs /dev/vda && mkdir '/my data' && mount /dev/vda '/my data'");
  const { fileSystems } = await waitFor("figures", () => guest.figures(never).catch(() => undefined));
  assert.partialDeepStrictEqual(fileSystems, [{ mountPoint: "/my data", device: "/dev/vda" }]);
  const write = (): Promise<string> => outputOf(guest, "date >'/my data/now'");

  const frozen = await guest.freezeFileSystems(600_000, never);
  const waiting = write();
  await waitFor("the write to wait", async () => /^D.* sh/m.test(await outputOf(guest, "ps -o stat,comm")));
  assert.equal(await frozen.thaw(), true);
  await waiting;

  const late = await guest.freezeFileSystems(50, never);
  await write();
  assert.equal(await late.thaw(), false);

  const leave = new AbortController();
  await guest.freezeFileSystems(600_000, leave.signal);
  leave.abort();
  await write();
  await outputOf(guest, "umount '/my data'");
});

test("a program reaches the node on both OTLP ports without a network", async () => {
  machine.guest.acceptTelemetry((connection: Duplex) => {
    connection.on("error", () => {}).once("data", (data: Buffer) => connection.end(`got ${data.toString()}`));
  });
  const output = await outputOf(machine.guest, "for port in 4317 4318; do echo $port | nc 127.0.0.1 $port; done");
  assert.equal(output, "got 4317\ngot 4318\n");
});

test("a pause only delays a command, and the guest's clock is right afterwards", async () => {
  using command = await startScript(machine.guest, COUNT);
  const count = followCount(command.stdout);
  await outputOf(machine.guest, "date -s @1000000000");
  await machine.pause();
  await machine.resume();
  const before = count.last;
  await waitFor("more output", () => count.last > before + 100);
  const isRight = async () => Math.abs(Number(await outputOf(machine.guest, "date +%s")) - Date.now() / 1000) < 10;
  await waitFor("the right time", isRight);
});

test("the node keeps the clock of a running guest right: it steps a large error, and slews a small one", async () => {
  const read = () => machine.guest.figures(never).catch(() => undefined);
  await outputOf(machine.guest, "date -s @1000000000");
  const errorSeconds = async () => Math.abs(Number(await outputOf(machine.guest, "date +%s")) - Date.now() / 1000);
  await waitFor("the right time", async () => (await read()) && (await errorSeconds()) < 10);
  // The clock now gains 5 %, until it is 300 ms ahead.
  await waitFor("an exact clock", async () => (await read()) && Math.abs(machine.guest.clockOffsetMs) < 100);
  await outputOf(machine.guest, "adjtimex -t 10500 && sleep 6 && adjtimex -t 10000");
  // This prints what the kernel has yet to slew, and cancels it.
  const slewUs = async () => Number(/offset: +(-?\d+)/.exec(await outputOf(machine.guest, "adjtimex -o 0"))?.[1]);
  await waitFor("the clock to run slower", async () => (await read()) && (await slewUs()) < -20_000);
});

test("a command goes on while its guest is saved, and is gone in a clone, which has another boot ID and runs its renew command", async () => {
  // It waits for its reader, so the guest is quiet.
  using command = await startScript(machine.guest, "seq 1000000");
  const template = await saveTemplate(scene, runtime, request.vmId, request);
  const count = followCount(command.stdout);
  await waitFor("more output than the channel holds", () => count.last > 70_000);

  const renewCommand = "cat /proc/sys/kernel/random/boot_id >/tmp/renewed; sleep 7004 &";
  const clone = await launchReady(launchRequest(template, { renewCommand }));
  assert.equal(await outputOf(clone.guest, "cat /tmp/renewed; ps | grep -q 'sleep 70[0]4'"), `${clone.guest.bootId}\n`);
  await untilNoneRuns(clone, "seq 1000000");
  assert.notEqual(clone.guest.bootId, machine.guest.bootId);
  await clone.shutdown({ timeoutMs: 0, force: true });
});

test("a restart of the daemon ends a command with an error, and the next daemon gets none of its output", async () => {
  const command = await startScript(machine.guest, COUNT);
  const count = followCount(command.stdout);
  await waitFor("output", () => count.last > 0);
  const { bootId } = machine.guest;
  await runtime.stop();
  await assert.rejects(command.exit, isInterrupted);
  await count.ended;

  ({ runtime } = await scene.startRuntime());
  const [recovered] = await runtime.recover();
  assert.ok(recovered?.kind === "running");
  ({ machine } = recovered);
  assert.equal(await outputOf(machine.guest, "echo only this"), "only this\n");
  await untilNoneRuns(machine, "echo $((i");
  assert.equal(machine.guest.bootId, bootId);
});

test("a suspension in the middle of a transfer ends it with an error, and leaves no half file", async () => {
  const write = assert.rejects(machine.guest.files().write("/tmp/half", endless(), {}, never), isInterrupted);
  const flood = await startScript(machine.guest, "cat /dev/zero");
  flood.stdout.resume();
  await waitFor("a temporary file", async () => (await outputOf(machine.guest, "ls -A /tmp")) !== "");
  await runtime.suspend(request.vmId);
  await machine.shutdown({ timeoutMs: 0, force: true });
  await Promise.all([write, assert.rejects(flood.exit, isInterrupted)]);

  machine = await launchReady(launchRequest(request.image, {}, { vmId: request.vmId }));
  await waitFor("an empty directory", async () => (await outputOf(machine.guest, "ls -A /tmp")) === "");
});

test("a move ends the streams of a busy guest with an error, repeats no byte, and the channel works afterwards", async (context) => {
  const other = await createQemuScene();
  context.after(() => other.end());
  const hosts = [runtime, (await other.startRuntime()).runtime] as const;
  for (const [from, to] of [hosts, hosts.toReversed()]) {
    assert.ok(from !== undefined && to !== undefined);
    const { bootId } = machine.guest;
    const [output, input] = [await startScript(machine.guest, "seq 100000000"), await startScript(machine.guest, "wc")];
    const count = followCount(output.stdout);
    Readable.from(endless()).pipe(input.stdin);
    await waitFor("output", () => count.last > 0);
    const next = await moveGuest(to, request, machine);
    await machine.shutdown({ timeoutMs: 0, force: true });
    await from.remove(request.vmId);
    await Promise.all([
      assert.rejects(output.exit, isInterrupted),
      assert.rejects(input.exit, isInterrupted),
      count.ended,
    ]);
    input.stdin.destroy();
    assert.equal((await nextEvent(next.events[Symbol.asyncIterator]())).kind, "ready");
    machine = next;
    await untilNoneRuns(machine, "seq 100000000");
    assert.equal(machine.guest.bootId, bootId);
  }
});

test("a guest that sends garbage instead of its agent is counted, and works again with a new agent", async () => {
  const takeOver = `
    cd /sys/class/virtio-ports; port=/dev/$(dirname $(grep -l org.blixard.agent */name))
    agent=$(pidof blixard-agent); arguments=$(tr '\\0' ' ' </proc/$agent/cmdline)
    (kill $agent; until head -c 16000000 /dev/zero >$port; do usleep 10000; done; exec $arguments) &
    sleep 7003`;
  await assert.rejects((await startScript(machine.guest, `exec >/dev/null 2>&1; ${takeOver}`)).exit, isInterrupted);
  const works = () => outputOf(machine.guest, "echo again").catch(() => undefined);
  assert.equal(await waitFor("the new agent", works), "again\n");
  assert.match(JSON.stringify(scene.telemetry.logs), /agent misbehaves/);
});
