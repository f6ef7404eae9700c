import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { lstat, mkdir, readdir, readFile, symlink } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import type { Duration } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { hasRoot } from "#test/support/capability.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";
import { runCli } from "../../run-cli.ts";

test("cluster status shows who leads", async () => {
  await using node = await FakeNode.start({
    cluster: {
      getClusterStatus: () => ({
        clusterId: "c1",
        name: "home",
        leaderNodeId: "node-1",
        storeKind: "embedded",
        storeVersion: "3.5.16",
        toleratedLosses: 0,
        nodeCount: 2,
        members: [
          {
            memberId: "8e9e",
            name: "node-1",
            leader: true,
            healthy: true,
            raftTerm: 4n,
            raftIndex: 120n,
            raftAppliedIndex: 120n,
            databaseSizeBytes: 20480n,
            version: "3.5.16",
            reportTime: { seconds: BigInt(Math.floor(Date.now() / 1000)) },
          },
        ],
      }),
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "status"], io), 0);
  assert.match(io.output, /^Leader +node-1$/m);
  assert.match(io.output, /^Tolerates +no loss: two nodes are not fault tolerant; three are$/m);
  assert.match(io.output, /^node-1 +leader +healthy +3\.5\.16 +4 +120 +20 KiB +\d+s$/m);
});

test("cluster status says who leads what, if the store has another leader", async () => {
  const members = [{ nodeId: "node-1" }, { nodeId: "node-2", leader: true }];
  await using node = await FakeNode.start({
    cluster: { getClusterStatus: () => ({ leaderNodeId: "node-1", members }) },
  });
  const { io } = await runOn(node, ["cluster", "status"]);
  assert.match(io.output, /^Leader +node-1 for VMs and nodes, node-2 for the store$/m);
});

test("cluster status shows the last pass of each control loop, also as JSON", async () => {
  const ago = (seconds: number) => ({ seconds: BigInt(Math.floor(Date.now() / 1000) - seconds) });
  await using node = await FakeNode.start({
    cluster: {
      getClusterStatus: () => ({
        controlLoops: [
          {
            name: "placement",
            startTime: ago(0),
            duration: { nanos: 12_000_000 },
            changes: { placed: 2, pending: 1 },
            lastError: { time: ago(180), code: "STORE_UNAVAILABLE", message: "the store has no leader" },
          },
          { name: "lifetime", startTime: ago(7200), duration: {} },
        ],
      }),
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "status"], io), 0);
  assert.match(io.output, /^placement +\ds +12ms +2 placed, 1 pending +3m\S* ago: the store has no leader$/m);
  assert.match(io.output, /^lifetime +2h\S* +\S+ +nothing to do$/m);
  const json = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "status", "-o", "json"], json), 0);
  const { controlLoops } = JSON.parse(json.output) as { controlLoops: { name: string; changes: object }[] };
  assert.deepEqual(controlLoops[0]?.changes, { placed: 2, pending: 1 });
});

test("cluster status says how many servers may still be lost", async () => {
  const voters = [1, 2, 3].map((number) => ({ memberId: String(number), healthy: true }));
  const cases = [
    [{ toleratedLosses: 1, nodeCount: 3, members: voters }, /the loss of 1 server$/m],
    [{ toleratedLosses: 2, nodeCount: 7, members: voters }, /the loss of 2 servers$/m],
    [{ toleratedLosses: 0, nodeCount: 3, members: voters }, /no further loss: a server is missing/],
    [{ toleratedLosses: -1, nodeCount: 3, members: voters }, /the quorum is lost.*cluster recover/],
    [
      { toleratedLosses: -1, nodeCount: 3, members: [{ healthy: true }, { nodeId: "node-2" }] },
      /no loss yet: node-2 becomes a server/,
    ],
    [
      { toleratedLosses: 0, nodeCount: 3, members: [...voters.slice(0, 2), { nodeId: "node-3" }] },
      /no loss yet: node-3 becomes a server\. If/,
    ],
    [{ toleratedLosses: 0, nodeCount: 1, members: voters.slice(0, 1) }, /one node is not fault tolerant/],
    [{ toleratedLosses: 0, nodeCount: 3, members: voters.slice(0, 2) }, /three servers are needed.*cordoned/],
  ] as const;
  for (const [status, expected] of cases) {
    await using node = await FakeNode.start({
      cluster: { getClusterStatus: () => ({ storeKind: "embedded", ...status, members: [...status.members] }) },
    });
    const io = new FakeCliIo({ environment: node.environment });
    assert.equal(await runCli(["cluster", "status"], io), 0);
    assert.match(io.output, expected);
  }
});

test("cluster status works while the store does not respond", async () => {
  const storeError = "no connection to etcd within 2000 ms";
  const getClusterStatus = () => ({ name: "home", storeKind: "embedded", storeError });
  await using node = await FakeNode.start({ cluster: { getClusterStatus } });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "status"], io), 0);
  assert.match(io.output, /^Tolerates +unknown: no connection to etcd/m);
  assert.equal(await runCli(["cluster", "members"], io), 3);
  assert.match(io.errors, /no connection to etcd .*STORE_UNAVAILABLE/);
});

test("cluster members shows each server's member, and empty fields for unknown values", async () => {
  await using node = await FakeNode.start({
    cluster: {
      getClusterStatus: () => ({
        members: [
          {
            nodeId: "node-1",
            memberId: "8e9e",
            leader: true,
            healthy: true,
            version: "3.5.30",
            raftTerm: 4n,
            raftIndex: 120n,
            databaseSizeBytes: 20480n,
            reportTime: { seconds: BigInt(Math.floor(Date.now() / 1000)) },
          },
          { nodeId: "node-2", memberId: "8e9f", alarms: ["NOSPACE"] },
        ],
      }),
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "members"], io), 0);
  assert.match(io.output, /^node-1 +leader +healthy +3\.5\.30 +4 +120 +20 KiB +\d+s$/m);
  assert.match(io.output, /^node-2 +follower +unhealthy NOSPACE$/m);
});

test("the failover delay of the cluster is set, shown and removed", async () => {
  let failoverDelay: Duration | undefined;
  await using node = await FakeNode.start({
    cluster: {
      updateCluster: (request) => (({ failoverDelay } = request), {}),
      getClusterStatus: () => ({ failoverDelay }),
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "update", "--failover-delay", "90s"], io), 0);
  assert.equal(failoverDelay?.seconds, 90n);
  assert.match((await runOn(node, ["cluster", "status"])).io.output, /^Failover delay +(90s|1m ?30s)$/m);
  assert.equal(await runCli(["cluster", "update", "--failover-delay", "none"], io), 0);
  assert.equal(failoverDelay?.seconds, 0n);
  assert.equal(await runCli(["cluster", "update"], io), 2);
});

test("a server is removed and readmitted by its node's id", async () => {
  const asked: string[] = [];
  await using node = await FakeNode.start({
    cluster: {
      removeServer: ({ node: id }) => {
        asked.push(`remove ${id}`);
        return {};
      },
      readmitServer: ({ node: id }) => {
        asked.push(`readmit ${id}`);
        return {};
      },
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "remove", "node-2"], io), 0);
  assert.equal(await runCli(["cluster", "readmit", "node-2"], io), 0);
  assert.deepEqual(asked, ["remove node-2", "readmit node-2"]);
});

test("an interrupted snapshot leaves no file, and does not change an older one", async () => {
  const pieces = ["one ", "two"];
  let broken = false;
  await using node = await FakeNode.start({
    cluster: {
      async *saveSnapshot() {
        for (const piece of pieces) yield { data: new TextEncoder().encode(piece) };
        if (broken) throw new ConnectError("the node stops", Code.Unavailable);
      },
    },
  });
  const file = join(node.directory, "saved");
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "snapshot", file], io), 0);
  broken = true;
  assert.notEqual(await runCli(["cluster", "snapshot", file], io), 0);
  assert.equal(await readFile(file, "utf8"), "one two");
  assert.deepEqual(
    (await readdir(node.directory)).filter((name) => /^(saved|\.blixard-)/.test(name)),
    ["saved"],
  );
});

test("nodes that save a snapshot to the same file at the same time leave a complete one", async () => {
  const bothStarted = Promise.withResolvers<void>();
  let count = 0;
  await using node = await FakeNode.start({
    cluster: {
      async *saveSnapshot() {
        const number = ++count;
        yield { data: new TextEncoder().encode(`${number}`) };
        if (number === 2) bothStarted.resolve();
        await bothStarted.promise;
        yield { data: new TextEncoder().encode(`${number}`) };
      },
    },
  });
  const file = join(node.directory, "saved");
  const outcomes = await Promise.all([1, 2].map(() => runOn(node, ["cluster", "snapshot", file])));
  for (const { exitCode, io } of outcomes) assert.equal(exitCode, 0, io.errors);
  assert.match(await readFile(file, "utf8"), /^(11|22)$/);
});

test("a snapshot that fills the disk is reported, and leaves no file", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await FakeNode.start({
    cluster: {
      async *saveSnapshot() {
        yield { data: Buffer.alloc(2 ** 21) };
      },
    },
  });
  const disk = join(node.directory, "disk");
  await mkdir(disk);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m", "blixard-test", disk]);
  try {
    const { exitCode, io } = await runOn(node, ["cluster", "snapshot", join(disk, "saved")]);
    assert.equal(exitCode, 2);
    assert.match(io.errors, /DISK_FULL/);
    assert.deepEqual(await readdir(disk), []);
  } finally {
    execFileSync("umount", [disk]);
  }
});

test("a snapshot can be piped to another program, which gets nothing else", async () => {
  await using node = await FakeNode.start({
    cluster: {
      async *saveSnapshot() {
        for (const piece of ["one ", "two"]) yield { data: new TextEncoder().encode(piece) };
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["cluster", "snapshot", "-"]);
  assert.equal(exitCode, 0, io.errors);
  assert.equal(io.output, "one two");
  assert.match(io.errors, /secrets and private keys are lost.*cluster key save/);
  const terminal = new FakeCliIo({ environment: node.environment, terminal: true });
  assert.equal(await runCli(["cluster", "snapshot", "-"], terminal), 2);
  assert.equal(terminal.output, "");
  const file = join(node.directory, "saved");
  const { io: programs } = await runOn(node, ["cluster", "snapshot", file, "-o", "json"]);
  assert.deepEqual(JSON.parse(programs.output), { file, sizeBytes: "7" });
});

test("a snapshot replaces the file behind a link, and writes into a pipe", async () => {
  await using node = await FakeNode.start({
    cluster: {
      async *saveSnapshot() {
        yield { data: new TextEncoder().encode("all") };
      },
    },
  });
  const [link, pipe] = [join(node.directory, "latest"), join(node.directory, "pipe")];
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["cluster", "snapshot", join(node.directory, "saved")], io), 0);
  await symlink("saved", link);
  assert.equal(await runCli(["cluster", "snapshot", link], io), 0);
  assert.ok((await lstat(link)).isSymbolicLink());
  execFileSync("mkfifo", [pipe]);
  assert.deepEqual(await Promise.all([runCli(["cluster", "snapshot", pipe], io), readFile(pipe, "utf8")]), [0, "all"]);
  assert.ok((await lstat(pipe)).isFIFO());
});

test("a snapshot for a folder that does not exist names the folder", async () => {
  await using node = await FakeNode.start({});
  const folder = join(node.directory, "backups");
  const { exitCode, io } = await runOn(node, ["cluster", "snapshot", join(folder, "today")]);
  assert.equal(exitCode, 2);
  assert.ok(io.errors.includes(`next: Check that ${folder} is a folder to which you may write.`), io.errors);
});
