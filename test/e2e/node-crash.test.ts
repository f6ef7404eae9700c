/** An error that nothing handles ends the daemon in limited time, and is never lost. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { type OtlpReceiver, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { crash, plantBug, THROW } from "#test/support/planted-bug.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const REJECT = `Promise.reject(new RangeError("a planted bug"))`;

/** Its daemon runs `bug` when it gets SIGUSR2. */
function startNode(bug: string, receiver?: OtlpReceiver, toml = SIMULATED_NODE): Promise<TestNode> {
  const environment = {
    ...plantBug(bug),
    ...(receiver && { BLIXARD_OBSERVABILITY__TRACING__OTLP_ENDPOINT: receiver.grpcEndpoint }),
  };
  return TestNode.start({ toml, environment });
}

async function readMetric(node: TestNode, name: string): Promise<number> {
  const page = await (await fetch((await node.endpoints()).metrics)).text();
  return Number(new RegExp(`^${name} (\\S+)`, "m").exec(page)?.[1]);
}

const findEvent = ({ logs }: OtlpReceiver, name: string) => logs.find(({ eventName }) => eventName === name);

for (const [kind, bug] of Object.entries({ exception: THROW, rejection: REJECT })) {
  test(`an unhandled ${kind} is logged and exported with its stack, and the next daemon counts it once`, async () => {
    await using receiver = await startOtlpReceiver();
    await using node = await startNode(bug, receiver);
    assert.equal(await readMetric(node, "blixard_node_crashes_total"), 0);
    const beforeMs = Date.now();
    await crash(node);
    await node.startDaemon();
    const { attributes } = await waitFor("its record", () => findEvent(receiver, "blixard.node.crashed"));
    assert.partialDeepStrictEqual(attributes, { "exception.type": "RangeError", "exception.message": "a planted bug" });
    assert.match(String(attributes["exception.stacktrace"]), /at process.plantedHandler/);

    assert.match(node.output, /WARN +the previous daemon crashed .*crash_time=20.*a planted bug/);
    assert.equal(await readMetric(node, "blixard_node_crashes_total"), 1);
    const crashMs = 1000 * (await readMetric(node, "blixard_node_crash_timestamp_seconds"));
    assert.ok(crashMs > beforeMs - 1000 && crashMs < Date.now());

    assert.equal(await node.endDaemon(), 0);
    await node.startDaemon();
    assert.equal(await readMetric(node, "blixard_node_crashes_total"), 0);
  });
}

test("the daemon exits although its collector hangs and more errors follow, and the next one delivers the record", async () => {
  await using receiver = await startOtlpReceiver();
  const more = `setInterval(() => { throw new Error("another planted bug") }, 500)`;
  await using node = await startNode(`${more}; ${THROW}`, receiver);
  receiver.misbehave({ kind: "hang" });
  await crash(node);
  receiver.misbehave(undefined);
  await node.startDaemon();
  await receiver.waitFor(() => findEvent(receiver, "blixard.node.crashed") !== undefined);
  assert.match(node.output, /previous daemon crashed .*exception.message="a planted bug"/);
});

test("the daemon ends although its disk hangs", async () => {
  // Every thread for files waits for a writer of this pipe.
  const hang = `const pipe = process.argv.at(-1) + "/pipe";
    process.getBuiltinModule("child_process").execFileSync("mkfifo", [pipe]);
    for (let i = 0; i < 64; i++) process.getBuiltinModule("fs").open(pipe, () => {});`;
  await using node = await startNode(`${hang} ${THROW}`);
  await crash(node, "SIGKILL");
});

test("a damaged record of a crash does not keep the node from starting", async () => {
  await using node = await startNode(THROW);
  await crash(node);
  await writeFile(join(node.dataDirectory, "crash.json"), "{");
  await node.startDaemon();
});

test("a real guest keeps running through a crash of its daemon", async () => {
  await using node = await startNode(THROW, undefined, SIMULATED_NODE.replace("simulated", "qemu"));
  await node.json(["vm", "create", "web", "--image", "demo", "--memory", "128MiB", "--wait"]);
  const readBootId = () => node.cli(["vm", "exec", "web", "--", "cat", "/proc/sys/kernel/random/boot_id"]);
  const before = await readBootId();
  await crash(node);
  await node.startDaemon();
  const after = await waitFor("the guest", () => readBootId().then((result) => result.exitCode === 0 && result));
  assert.equal(after.stdout, before.stdout);
});
