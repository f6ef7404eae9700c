/**
 * The host in an application's trace, with a real guest on real nodes. Its user has a login with a role in one project,
 * and calls the node on which the VM does not run. The tests follow each other with one VM.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { freePort } from "#test/support/free-port.ts";
import { clientOf } from "#test/support/open-calls.ts";
import { type OtlpReceiver, type ReceivedSpan, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { diskServerPids } from "#test/support/disk-servers.ts";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface VmReply {
  readonly vm: {
    readonly diskCopy?: { readonly state: string };
    readonly status: { readonly state: string; readonly nodeId: string };
  };
}

/** Runs `$2` in a span with the digit `$1` in its IDs. It outlives its command, which a move ends. */
const PROGRAM = `id=$(printf %016d 0 | tr 0 $1); start=$EPOCHREALTIME; rm -f /tmp/go; (sh -c "$2"
  until wget -qO- --header Content-Type:application/json --post-data '{"resourceSpans":[{"scopeSpans":[{"scope":{"name":"test"},
  "spans":[{"name":"job","kind":1,"traceId":"'$id$id'","spanId":"'$id'","startTimeUnixNano":"'\${start/./}'000",
  "endTimeUnixNano":"'\${EPOCHREALTIME/./}'000"}]}]}]}' http://localhost:4318/v1/traces; do sleep 1; done) >/dev/null 2>&1 &`;
const UNTIL_GO = "until [ -e /tmp/go ]; do sleep 0.1; done";

const resources = new AsyncDisposableStack();
let receiver: OtlpReceiver;
let first: TestNode;
let second: TestNode;
let firstJob: ReceivedSpan;

const environmentOfUser = () => ({ HOME: join(first.directory, "ada"), XDG_CONFIG_HOME: join(first.directory, "ada") });
const asUser = (...words: readonly string[]) => runCli(words, { environment: environmentOfUser() });
const disksOfSecond = (): string => join(second.dataDirectory, "vms");
const readVm = async () => (await first.json<VmReply>(["vm", "get", "web", "--project", "shop"])).vm;

async function blixard(...words: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await asUser(...words);
  assert.equal(exitCode, 0, stderr);
  return stdout;
}

const run = (script: string, ...words: readonly string[]) =>
  blixard("vm", "exec", "web", "--", "sh", "-c", script, "sh", ...words);

function spanOf(digit: string, name: RegExp): Promise<ReceivedSpan> {
  return waitFor(`the span ${name.source}`, () =>
    receiver.spans.find((span) => span.traceId === digit.repeat(32) && name.test(span.name)),
  );
}

/** The trace that the host's span links to, as the user sees both. */
async function causeOf(digit: string, summary: string): Promise<string> {
  const trace = await blixard("vm", "trace", "web", "--id", digit.repeat(32));
  const [, traceId] = new RegExp(`${summary}\n.*linked to cause trace (\\w+)`).exec(trace) ?? [];
  assert.ok(traceId !== undefined, trace);
  return blixard("vm", "trace", "web", "--id", traceId);
}

async function tomlOf(nodeId: string): Promise<string> {
  const node = `id = "${nodeId}"\nbind = "127.0.0.1:${await freePort()}"\nreserved.disk = "0B"`;
  return `[node]\n${node}\n[observability.metrics.http_server]\nenabled = false\n`;
}

before(async () => {
  receiver = resources.use(await startOtlpReceiver());
  const environment = { OTEL_EXPORTER_OTLP_ENDPOINT: receiver.grpcEndpoint };
  first = resources.use(await TestNode.start({ toml: await tomlOf("node-1"), environment }));
  second = resources.use(await TestNode.prepare({ toml: await tomlOf("node-2"), environment }));
  await mkdir(disksOfSecond(), { recursive: true });
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=256m,mode=700", "none", disksOfSecond()]);
  resources.defer(() => void execFileSync("umount", ["--lazy", disksOfSecond()]));
  await second.startDaemon(["--join", await first.invite()]);
  await first.json(["project", "create", "shop"]);
  await first.json(["image", "import", "demo", "--project", "shop"]);
  const invitation = await first.cli(["access", "create", "ada", "--role", "operator", "--project", "shop"]);
  await blixard("login", invitation.stdout.trim());

  await first.json(["node", "cordon", "node-1"]);
  const disk = ["--disk", "name=data,size=32MiB,persistent"];
  await blixard("vm", "create", "web", "--image", "demo", "--memory", "128MiB", ...disk, "--disk-copies", "2");
  await waitFor("its node", async () => (await readVm()).status.nodeId === "node-2");
  await first.json(["node", "uncordon", "node-1"]);
  await waitFor("its copy", async () => {
    const { status, diskCopy } = await readVm();
    return status.state === "VM_STATE_RUNNING" && diskCopy?.state === "complete";
  });
  await run(PROGRAM, "1", "true");
  firstJob = await spanOf("1", /job/);
});

after(() => resources.disposeAsync());

test("a span whose write waits for the copy of its disk says so, with a link to that copy", async () => {
  const servers = await diskServerPids(first.dataDirectory);
  assert.ok(servers.length > 0);
  await run(PROGRAM, "2", `${UNTIL_GO}; dd if=/dev/zero of=/dev/sda bs=4k count=1 conv=fsync`);
  for (const pid of servers) process.kill(pid, "SIGSTOP");
  try {
    await run(": >/tmp/go; until pidof dd; do sleep 0.1; done; sleep 0.5");
  } finally {
    for (const pid of servers) process.kill(pid, "SIGCONT");
  }
  await spanOf("2", /^waited/);
  assert.match(await causeOf("2", "waited \\d+ m?s: the copy of the disks on node-1 was slow"), /vm\.copy/);
});

test("a span in which the host's disk is full says so, with a link to the fault", async () => {
  using _ = second.watch.expectError(/the host cannot write disk \S+ of VM web/);
  // A complete copy would take over.
  await first.json(["node", "drain", "node-1"]);
  await waitFor("the end of the copy", async () => (await readVm()).diskCopy?.state !== "complete");
  const filler = join(disksOfSecond(), "filler");
  await assert.rejects(writeFile(filler, Buffer.alloc(256 * 2 ** 20)), { code: "ENOSPC" });
  await run(PROGRAM, "3", "sleep 1; dd if=/dev/urandom of=/dev/sda bs=1M count=2 conv=fsync");
  await waitFor("the pause", async () => (await readVm()).status.state === "VM_STATE_PAUSED");
  await rm(filler);
  await spanOf("3", /^halted/);
  assert.match(await causeOf("3", "halted \\d+ m?s: the disk of node-2 was full"), /vm\.await_disk[^]*No space left/);
  await first.json(["node", "uncordon", "node-1"]);
  await waitFor("the next copy", async () => (await readVm()).diskCopy?.state === "complete");
});

test("a restart of the daemon ends a command with an error, and keeps the program's instance and the usage", async () => {
  const usage = await clientOf(first, UsageService);
  async function readHistory(): Promise<number> {
    const { history } = await usage.getVmUsage({ vm: "web", project: "shop", history: { seconds: 900n } });
    return history?.points.filter(({ memoryBytes }) => memoryBytes !== undefined).length ?? 0;
  }
  await waitFor("some history", async () => (await readHistory()) > 3);
  await run(PROGRAM, "4", UNTIL_GO);
  const command = asUser("vm", "exec", "web", "--", "tail", "-f", "/dev/null");
  await run("until pidof tail; do sleep 0.1; done");
  const points = await readHistory();
  await second.endDaemon();
  assert.equal((await command).exitCode, 255);
  await second.startDaemon();
  await waitFor(
    "the end of the command",
    async () => (await asUser("vm", "exec", "web", "--", "pidof", "tail")).exitCode === 1,
  );
  assert.ok((await readHistory()) >= points);
  await run(": >/tmp/go");
  assert.deepEqual((await spanOf("4", /job/)).resource, firstJob.resource);
});

test("a span that is open while its node is drained says so, and its program stays the same instance", async () => {
  await run(PROGRAM, "5", UNTIL_GO);
  await first.json(["node", "drain", "node-2"]);
  await waitFor("the move", async () => {
    const { nodeId, state } = (await readVm()).status;
    return nodeId === "node-1" && state === "VM_STATE_RUNNING";
  });
  await run(": >/tmp/go");
  assert.deepEqual((await spanOf("5", /job/)).resource, { ...firstJob.resource, "blixard.node.id": "node-1" });
  assert.equal((await spanOf("5", /^halted/)).name, "halted: node-2 was drained");
  const move = JSON.parse(await blixard("vm", "trace", "web", "--operation", "move", "-o", "json")) as {
    traceId: string;
  };
  assert.match(await causeOf("5", "halted \\d+ m?s: node-2 was drained"), new RegExp(`^trace ${move.traceId}`));
});

test("a snapshot has complete file systems, and a program that starts from it is another instance", async () => {
  await run("mke2fs /dev/sda && mkdir /data && mount /dev/sda /data && echo unsynced >/data/file");
  assert.match(await blixard("vm", "snapshot", "create", "web", "one", "-o", "json"), /SNAPSHOT_GUEST_FROZEN/);
  await blixard("vm", "stop", "web", "--force", "--wait");
  await blixard("vm", "snapshot", "restore", "web", "one");
  await blixard("vm", "start", "web", "--wait");
  assert.equal(await run("mkdir /data && mount /dev/sda /data && cat /data/file"), "unsynced\n");
  await run(PROGRAM, "6", "true");
  const { resource } = await spanOf("6", /job/);
  assert.notEqual(resource["service.instance.id"], firstJob.resource["service.instance.id"]);
});
