import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { type GetDrainResponseSchema, NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";
import { runCli } from "../../run-cli.ts";

test("node list shows free resources, the reason for a node's driver, and where to look if it is down", async () => {
  const capacity = { vcpus: 8, memoryBytes: 8n << 30n, diskBytes: 100n << 30n };
  const allocated = { vcpus: 3, memoryBytes: 1n << 30n, diskBytes: 0n };
  await using node = await FakeNode.start({
    nodes: {
      listNodes: () => ({
        nodes: [
          {
            id: "node-1",
            state: NodeState.READY,
            schedulable: false,
            server: true,
            capacity,
            allocated,
            allocatedToStopped: { vcpus: 2, memoryBytes: 512n << 20n, diskBytes: 3n << 30n },
            stoppedVmCount: 1,
            driver: "qemu",
            accelerator: "tcg",
            acceleratorReason: "the probe guest hung",
            vmCount: 2,
          },
          {
            id: "node-2",
            state: NodeState.DOWN,
            schedulable: true,
            capacity,
            startTime: { seconds: 1n },
            driver: "qemu",
            accelerator: "tcg",
            acceleratorReason: "the probe guest hung",
          },
        ],
      }),
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["node", "list"], io), 0);
  assert.match(io.output, /^node-2 +down +agent .* qemu tcg +it does not respond; see `blixard explain node node-2`$/m);
  assert.match(
    io.output,
    /^node-1 +ready, cordoned +server +2 +3\/8 +1 GiB\/8 GiB +0 B\/100 GiB +1: 2 vCPUs, 512 MiB, 3 GiB of disk +qemu tcg +the probe guest hung$/m,
  );
});

test("a node is cordoned and uncordoned", async () => {
  await using node = await FakeNode.start({
    nodes: {
      cordonNode: ({ node: id }) => ({ node: { id } }),
      uncordonNode: ({ node: id }) => ({ node: { id, schedulable: true } }),
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["node", "cordon", "node-1"], io), 0);
  assert.equal(await runCli(["node", "uncordon", "node-1", "-o", "json"], io), 0);
  assert.match(io.output, /^node-1 is cordoned.*\n\{\n {2}"node": \{\n {4}"id": "node-1",\n {4}"schedulable": true/);
});

test("config check finds every problem and ends with 2; a file without is valid", async () => {
  await using node = await FakeNode.start({});
  const [good, bad] = [join(node.directory, "good.toml"), join(node.directory, "bad.toml")];
  await writeFile(good, `[node]\nid = "n"\n`);
  await writeFile(bad, `[node]\nidd = "n"\nbind = 1\n`);
  const io = new FakeCliIo();
  assert.equal(await runCli(["config", "check", good], io), 0);
  assert.equal(await runCli(["config", "check", bad], io), 2);
  assert.match(
    io.errors,
    /bad\.toml has 2 problems \(CONFIG_INVALID\):\n.*bad\.toml:2:1: unknown key .*"id"\?\n.*bad\.toml:3:8: node\.bind/,
  );
  assert.equal(await runCli(["config", "check", join(node.directory, "none.toml")], io), 2);
});

test("config show prints TOML with origins, and JSON", async () => {
  await using node = await FakeNode.start({});
  const file = join(node.directory, "node.toml");
  await writeFile(
    file,
    `[observability.tracing]\notlp_endpoint = "http://c:4317"\nbasic_auth = { username = "u", password = "swordfish" }\n`,
  );
  const environment = { BLIXARD_CONFIG: file, OTEL_SERVICE_NAME: "edge" };
  const people = new FakeCliIo({ environment });
  assert.equal(await runCli(["config", "show", "--data-dir", "/d", "--log-level", "debug"], people), 0, people.errors);
  assert.match(people.output, /^data_dir = "\/d" +# flag --data-dir$/m);
  assert.match(people.output, /^level = "debug" +# flag --log-level$/m);
  assert.match(people.output, /^service_name = "edge" +# environment OTEL_SERVICE_NAME$/m);
  assert.doesNotMatch(people.output, /swordfish/);
  const programs = new FakeCliIo({ environment });
  assert.equal(await runCli(["config", "show", "-o", "json"], programs), 0);
  assert.deepEqual(JSON.parse(programs.output)["observability.tracing.basic_auth.password"], {
    value: "[redacted]",
    origin: `${file}:3:32`,
  });
});

test("an invalid configuration starts no node", async () => {
  const io = new FakeCliIo({ environment: { BLIXARD_NODE__BIND: "everywhere" } });
  assert.equal(await runCli(["node", "run"], io), 2);
  assert.match(io.errors, /environment BLIXARD_NODE__BIND: node\.bind: expected host:port/);
});

test("a signal that arrives while the program still loads starts no node", async (context) => {
  const home = await mkdtemp(join(tmpdir(), "blixard-signal-"));
  context.after(() => rm(home, { recursive: true }));
  const dataDir = join(home, "data");
  const io = new FakeCliIo({ environment: { HOME: home } });
  const running = runCli(["node", "run", "--data-dir", dataDir], io);
  io.interrupt();
  assert.notEqual(await running, 3, io.errors);
  assert.ok(!existsSync(dataDir));
});

const safe = { safe: true };
const noRoom = { message: "web cannot move yet: node-2 is full", hint: "Make room.", temporary: true };
const lost = { reason: "node_lost", message: "node-1 is lost", hint: "Start it." };

/** @param answers of the server, in order. The last one is repeated. A string is the code of an error */
async function drain(
  answers: readonly (MessageInitShape<typeof GetDrainResponseSchema> | string)[],
  ...options: string[]
) {
  let looks = 0;
  await using node = await FakeNode.start({
    nodes: {
      drainNode: () => ({ node: { id: "node-1" } }),
      getDrain() {
        const answer = answers[Math.min(looks++, answers.length - 1)] ?? {};
        if (typeof answer !== "string") return answer;
        const detail = { desc: ErrorDetailSchema, value: { code: answer } };
        throw new ConnectError("try again", Code.Unavailable, undefined, [detail]);
      },
    },
  });
  return await runOn(node, ["node", "drain", "node-1", "--wait", ...options]);
}

test("node drain --wait says once what it waits for, and ends with 0 when the machine can be switched off", async () => {
  const waiting = { vms: [{ id: "2", name: "web" }], switchOff: { obstacles: [noRoom] } };
  const { exitCode, io } = await drain([waiting, waiting, { switchOff: { ...safe, warnings: ["db stays"] } }]);
  assert.equal(exitCode, 0, io.errors);
  assert.equal(io.errors, "node-1: draining (VMs left: 1)\nweb cannot move yet: node-2 is full. Make room.\n");
  assert.equal(io.output, "node-1 can be switched off\n  db stays\n");
});

test("node drain --wait ends with 1 when waiting does not help, and gives programs the reasons", async () => {
  const answers = [{ switchOff: { obstacles: [lost] } }];
  const [text, json] = await Promise.all([drain(answers), drain(answers, "-o", "json")]);
  assert.deepEqual([text.exitCode, json.exitCode, text.io.output], [1, 1, ""]);
  assert.match(text.io.errors, /node-1 cannot be switched off: node-1 is lost \(NODE_NOT_DRAINED\)\s+next: Start it/);
  assert.partialDeepStrictEqual(JSON.parse(json.io.output), { switchOff: { safe: false, obstacles: [lost] } });
});

test("node drain --wait goes on while the cluster chooses another leader", async () => {
  const { exitCode, io } = await drain(["NOT_LEADER", { switchOff: safe }]);
  assert.equal(exitCode, 0, io.errors);
});

test("node drain --wait --timeout ends with 4, and says what is in the way", async () => {
  const { exitCode, io } = await drain([{ switchOff: { obstacles: [noRoom] } }], "--timeout", "1ms");
  assert.equal(exitCode, 4);
  assert.match(io.errors, /node-1 is not drained after 1ms: web cannot move yet.*next: The work continues/s);
  assert.equal((await drain(["QUORUM_LOST"], "--timeout", "1ms")).exitCode, 3, "nothing is known if no server answers");
});
