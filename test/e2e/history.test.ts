/** A real node keeps its traces and charts through a restart and a crash, and runs on when their files or their disk fail. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, readdir, rm, statfs, writeFile } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { scrapePage } from "#test/support/scrape-page.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface Listed {
  readonly traces?: readonly { readonly traceId: string; readonly name: string; readonly vmName: string }[];
}

const create = (node: TestNode, name: string) => node.json(["vm", "create", name, "--image", "demo", "--wait"]);
const listedVms = async (node: TestNode) =>
  ((await node.json<Listed>(["trace", "list"])).traces ?? []).map(({ vmName }) => vmName);

async function countOf(node: TestNode, series: RegExp): Promise<number> {
  const lines = (await scrapePage((await node.endpoints()).metrics)).split("\n");
  return lines.filter((line) => series.test(line)).reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

/** Returns the times of the points that have figures. */
async function chartOf(node: TestNode, seconds: number): Promise<Set<string>> {
  const { api } = await node.endpoints();
  const [path, headers] = ["/blixard.v1.UsageService/GetNodeUsage", { "content-type": "application/json" }];
  const call = request({ socketPath: api.unix, method: "POST", path, headers, agent: false });
  call.end(JSON.stringify({ node: "node-1", history: `${seconds}s` }));
  const [answer] = (await once(call, "response")) as [IncomingMessage];
  const { history } = (await json(answer)) as { history: { points: { time: string; memoryBytes?: number }[] } };
  return new Set(history.points.filter(({ memoryBytes }) => memoryBytes !== undefined).map(({ time }) => time));
}

test("traces and charts survive a restart and a crash, and a damaged file costs only them", async () => {
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  await node.importDisk("demo");
  const points = await waitFor("a point", async () => {
    const times = await chartOf(node, 900);
    return times.size > 0 && times;
  });
  const names: string[] = [];
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    names.unshift(signal.toLowerCase());
    await create(node, signal.toLowerCase());
    const [{ traceId, name } = assert.fail("nothing is listed")] =
      (await node.json<Listed>(["trace", "list", "--since", "1h"])).traces ?? [];
    assert.equal(name, "blixard vm create");
    const before = await node.json(["trace", "get", traceId]);
    await node.endDaemon(signal);
    await node.startDaemon();
    assert.partialDeepStrictEqual(await node.json(["trace", "get", traceId]), before);
    assert.deepEqual([...new Set(await listedVms(node))].toSorted(), names.toSorted());
    assert.ok((await chartOf(node, 900)).isSupersetOf(points));
  }
  assert.notEqual((await chartOf(node, 365 * 86_400)).size, 0);
  const { stdout } = await node.cli(["trace", "list", "--vm", "sigterm", "--search", "vm create", "--sort", "slowest"]);
  assert.match(stdout, /^TRACE +BEGAN +DURATION +SPANS +VM +NAME\n[0-9a-f]{32} .* sigterm +blixard vm create\n$/);

  await node.endDaemon();
  const folder = join(node.dataDirectory, "history");
  const files = await readdir(folder);
  for (const name of files) await writeFile(join(folder, name), randomBytes(20_000));
  await node.startDaemon();
  await create(node, "later");
  assert.ok((await listedVms(node)).includes("later"));
  assert.equal(await countOf(node, /^blixard_node_history_damaged_files_total/), files.length);
});

test("the history stops writing before the disk is full, so the store goes on", async (context) => {
  if (!hasRoot(context)) return;
  await using cleanup = new AsyncDisposableStack();
  const node = cleanup.use(await TestNode.prepare({ toml: `${SIMULATED_NODE}[node.capacity]\ndisk = "10GiB"` }));
  await mkdir(node.dataDirectory);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=400m", "blixard-test", node.dataDirectory]);
  cleanup.defer(async () => {
    await node.endDaemon();
    execFileSync("umount", ["--lazy", node.dataDirectory]);
  });
  await node.startDaemon();
  await node.importDisk("demo");
  await create(node, "before");
  assert.deepEqual(await listedVms(node), ["before"]);

  const filler = join(node.dataDirectory, "filler");
  const { bavail, bsize } = await statfs(node.dataDirectory);
  execFileSync("fallocate", ["--length", String(bavail * bsize - 100 * 2 ** 20), filler]);
  await create(node, "during");
  assert.deepEqual(await listedVms(node), ["before"]);
  assert.ok((await countOf(node, /^blixard_node_history_lost_total.*disk_full/)) > 0);
  await waitFor("the report", async () =>
    /history.*almost full/s.test((await node.cli(["node", "get", "node-1"])).stdout),
  );

  await rm(filler);
  await create(node, "after");
  assert.deepEqual(await listedVms(node), ["after", "before"]);
});
