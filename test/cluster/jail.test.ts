/** Every process of two busy nodes is as the security page says. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { appendFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { testHost } from "#network/host/test-host.ts";
import { readProcessStat } from "#process/identity.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { aRawDisk } from "#test/support/image-files.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { labTools } from "#test/support/network-lab.ts";
import { findExcess, findRows, readProcess, readRows } from "./support/jail-table.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const LOOK_MS = 25;
/** The other looks check only new programs. */
const LOOKS_PER_FULL_CHECK = 40;
const ACME_SERVER_DOWN = '[acme]\nagree_to_terms = true\ndirectory_url = "https://127.0.0.1:1/directory"\n';

const lacksKernelWireGuard = isDeepStrictEqual(await testHost(labTools, true), { wireGuard: "program" });

/** These run long enough to be seen on any machine. Shorter programs are checked when they are seen. */
const MUST_BE_SEEN = [
  "qemu-system-x86_64 VM",
  "haproxy network",
  "slirp4netns network",
  "dnsmasq --dhcp-authoritative network",
  "dnsmasq --port=335 network",
  "nft --interactive network",
  "qemu-nbd VM",
  "copy-relay.js relay",
  "network-program.js udp network",
  "network-program.js floating network",
  "perl network",
  "call-reader.js network",
  "backup-worker.js fixed",
  "acme-worker.js fixed",
  "etcd fixed",
  ...(lacksKernelWireGuard ? ["wireguard-go fixed"] : []),
  "layer-converter.js import",
  "xz import",
];

test("every process of a busy node is in the table of the security page, and has no more than it says", (context) => {
  // Everything that the test starts inherits this limit, which has no effect on ordinary processes.
  const mark = randomInt(2 ** 30, 2 ** 31);
  execFileSync("prlimit", [`--pid=${process.pid}`, `--rttime=${mark}:`]);
  const prepare = ({ node }: ClusterMachine) => appendFile(node.configFile, ACME_SERVER_DOWN);
  return withCluster(context, { nodes: 2, driver: "qemu", prepare }, async (cluster) => {
    const { directory } = cluster.machine(1).node;
    await writeContainerImage(directory);
    await writeFile(join(directory, "disk.raw"), aRawDisk(64 * 2 ** 20));
    execFileSync("xz", ["-0", join(directory, "disk.raw")]);

    using watch = watchProcesses(cluster, mark);
    await keepBusy(cluster);
    await waitFor("a complete copy of the volume", async () =>
      (await cluster.machine(1).vms()).some(({ diskCopy }) => diskCopy?.state === "complete"),
    );
    await waitFor("the relay of the copy", () => watch.seen.has("copy-relay.js relay") || watch.faults.size > 0);
    // The table allows HAProxy more while it starts, which one look cannot tell from later.
    await waitFor("every HAProxy to give up its rights", () =>
      watch.statusesOf("haproxy").every((status) => /^Uid:(\t[1-9]\d+){4}$[^]*^CapPrm:\t0+$/m.test(status)),
    );
    assert.deepEqual([...watch.faults], []);
    assert.deepEqual(
      MUST_BE_SEEN.filter((program) => !watch.seen.has(program)),
      [],
    );
    context.diagnostic(`seen: ${[...watch.seen].toSorted().join(", ")}`);
  });
});

async function keepBusy(cluster: TestCluster): Promise<void> {
  const { node } = cluster.machine(1);
  await importDemoImage(node);
  for (const line of [
    `image import app oci:${node.directory}/layers:app`,
    `image import packed ${node.directory}/disk.raw.xz`,
    "certificate create shop --host shop.example.com",
    "network create shop --egress",
    "service create web --network shop --select app=web --port 80 --check http:/ --publish 0.0.0.0:8080",
    "service create echo --network shop --select app=web --port 7/udp --address 10.77.0.100",
    "route create web --host web.example.com --service web",
    "volume create data --size 64MiB --copies 2",
    "vm create web --image demo --memory 128MiB --network shop --label app=web --volume data --wait",
    `backup target create nas ${newTargetFolder()} --no-encryption`,
    "backup create web --target nas --wait",
    "vm create member --image demo --memory 96MiB --network shop --wait",
    "template create ready --vm member",
    "vm create clone --template ready --wait",
  ]) {
    const { exitCode, stderr } = await node.cli(line.split(" "), { timeoutMs: 300_000 });
    assert.equal(exitCode, 0, `${line}: ${stderr}`);
  }
}

function watchProcesses(cluster: TestCluster, mark: number) {
  const rows = readRows();
  const [seen, faults] = [new Set<string>(), new Set<string>()];
  const daemons = cluster.machines.map(({ node }) => node.daemonPid);
  const hidden = ["/etc/passwd", ...cluster.machines.map(({ node }) => join(node.dataDirectory, "trust"))];
  assert.ok(hidden.every((path) => existsSync(path)));

  let looks = 0;
  const known = new Set<string>();

  function look(): void {
    if (looks++ % LOOKS_PER_FULL_CHECK === 0) known.clear();
    for (const pid of readdirSync("/proc").filter((name) => /^\d/.test(name))) {
      const program = `${pid} ${readOf(pid, "cmdline")}`;
      if (!known.has(program) && isOfNode(Number(pid))) check(Number(pid));
      known.add(program);
    }
  }

  function check(pid: number): void {
    const found = readProcess(pid, daemons[0] ?? 0, hidden);
    if (found === undefined) return;
    const what = found.argv.join(" ").slice(0, 300);
    const candidates = findRows(found, rows);
    const row = candidates.find((candidate) => findExcess(found, candidate).length === 0) ?? candidates[0];
    if (row === undefined) faults.add(`not in the table: ${/^Uid:\s*\d+/m.exec(found.status)?.[0]} ${what}`);
    else for (const excess of findExcess(found, row)) faults.add(`${excess}: ${what}`);
    if (row !== undefined) seen.add(`${row.words.join(" ")} ${row.user}`);
  }

  const isMarked = (pid: number): boolean => readOf(pid, "limits").includes(` ${mark} `);

  /** The test's other children, with theirs, are its own tools. A guardian has left its parent. */
  function isOfNode(pid: number): boolean {
    if (daemons.includes(pid)) return true;
    const parentPid = pid !== process.pid && isMarked(pid) ? readProcessStat(pid)?.parentPid : undefined;
    if (parentPid === undefined) return false;
    return isMarked(parentPid) ? isOfNode(parentPid) : readProcessStat(parentPid) !== undefined;
  }

  const statusesOf = (name: string): readonly string[] =>
    readdirSync("/proc")
      .filter((pid) => readOf(pid, "comm") === `${name}\n` && isOfNode(Number(pid)))
      .map((pid) => readOf(pid, "status"));

  const timer = setInterval(look, LOOK_MS);
  return { seen, faults, statusesOf, [Symbol.dispose]: () => clearInterval(timer) };
}

/** Empty if the process has ended. */
function readOf(pid: number | string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "latin1");
  } catch {
    return "";
  }
}
