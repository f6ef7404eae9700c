/**
 * A real daemon with simulated guests creates and deletes hundreds of objects, and must keep nothing of them. It counts
 * objects, because the memory of a process swings by more than a slow leak adds in hours. The variables that hold the
 * remaining objects show where a leak is.
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readdir, readFile, readlink, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { kindPrefix, STORE_PREFIX } from "#store/kv/keys.ts";
import { readRecords } from "#test/cluster/support/read-records.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { countHeapObjects, type HeapSnapshot } from "#test/support/heap-objects.ts";
import { plantBug } from "#test/support/planted-bug.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { listNodeProcesses } from "../../scripts/demo/process-tree.ts";

/** A batch has this many objects of each kind, and three times as many VMs. */
const BATCH_SIZE = 20;
const WARM_UP_BATCHES = 2;
const BATCHES = 5;
/**
 * What leaks once for each object of one kind exceeds this. What appears only once does not, such as the series that
 * counts the first conflict in the store.
 */
const TOLERANCE = (BATCH_SIZE * BATCHES) / 2;
/** A daemon opens a few files only when it has run for a while, such as that with the traces of the next day. */
const OPENED_LATER = 3;
/** Gauges and idle connections end within seconds. This only limits how long a failure takes. */
const PATIENCE_MS = 120_000;
const SHOWN_NAMES = 12;
const PREFIX = "passing-";

/** These variables and fields keep data of deleted objects on purpose. Each has a limit. */
const BOUNDED_CACHES = new Set([
  // Equal parts of records: store/cache/shared-values.ts and wire/vm-codec.ts.
  "texts",
  "sharedSpecs",
  // The logs of deleted VMs: agent/log/log-archive.ts and runtime/log-files.ts.
  "logs",
  "folders",
  // What VMs have used, until the next measurement: agent/usage/usage-recorder.ts.
  "lastRuns",
  // What the history gets within a second: history/write-queue.ts.
  "ownSpans",
  "batches",
  "points",
  // How often each message was logged: telemetry/logging/message-rate-limit.ts.
  "windows",
  // The requests of members, for ten minutes: telemetry/guest/group/member-counts.ts.
  "members",
  // When the leader has first seen a period, for 15 minutes after its end: control/loop/expiry.ts.
  "measuredPeriods",
  // The library of protobuf makes these for each type of message when it first reads or writes one.
  "fieldReaders",
  "fieldWriters",
  // The last spans, one example for each bucket, the last lines of etcd, and the last events of its gRPC client.
  "get.traces",
  "shelves",
  "#exemplars",
  "data.lines",
  "channelzTrace",
  "trace.events",
]);

const TOML = `${SIMULATED_NODE}
[node.capacity]
vcpus = 64
memory = "64GiB"
[observability.tracing.recorder]
max_spans = 100
`;

/** Finalizers run after a collection, and leave more garbage for that of the snapshot. The file appears when it is whole. */
const WRITE_HEAP = `gc();
setTimeout(() => {
  const file = process.argv[process.argv.indexOf("--config") + 1] + ".heap";
  process.getBuiltinModule("v8").writeHeapSnapshot(file + ".partial");
  process.getBuiltinModule("fs").renameSync(file + ".partial", file);
}, 200)`;
const ENVIRONMENT = { NODE_OPTIONS: `--expose-gc ${plantBug(WRITE_HEAP)["NODE_OPTIONS"]}` };

/** How many there are of each name. */
type Counts = ReadonlyMap<string, number>;

const GAUGES = [
  { what: "descriptors", count: countDescriptors, tolerance: OPENED_LATER },
  { what: "processes", count: countProcesses, tolerance: 0 },
  { what: "files", count: countFiles, tolerance: OPENED_LATER },
  { what: "records in the store", count: countRecords, tolerance: TOLERANCE },
  { what: "series of metrics", count: countSeries, tolerance: TOLERANCE },
  { what: "objects on the heap", count: countHeap, tolerance: TOLERANCE },
] as const;

test("deleted objects and abandoned calls leave no descriptor, process, file, record, series or memory", async (context) => {
  await using node = await TestNode.start({ toml: TOML, environment: ENVIRONMENT });
  await writeContainerImage(node.directory, ["-c", "true"]);
  await node.json(["image", "import", "app", join(node.directory, "layers")]);
  const api = connect(join(await node.runDirectory(), "api.sock"));

  async function churn(batches: number, phase: string): Promise<void> {
    for (let batch = 0; batch < batches; batch++) await createAndDelete(api, `${PREFIX}${phase}-${batch}`);
    await waitFor(
      "the metrics to name no deleted object",
      async () => !(await scrape(node)).includes(PREFIX),
      PATIENCE_MS,
    );
  }

  // The first scrape creates series of its own.
  await scrape(node);
  await churn(WARM_UP_BATCHES, "warm");
  const levels = [];
  for (const gauge of GAUGES) levels.push({ ...gauge, before: await gauge.count(node) });
  await churn(BATCHES, "counted");

  const leaks: string[] = [];
  for (const { what, count, tolerance, before } of levels) {
    let after = before;
    const isLevel = async (): Promise<boolean> => sum((after = await count(node))) <= sum(before) + tolerance;
    await waitFor(`the ${what} to return to their level`, isLevel, PATIENCE_MS).catch((error: unknown) => {
      leaks.push(`${String(error)}${describeGrowth(before, after)}`);
    });
    context.diagnostic(`${what}: ${sum(before)} before, ${sum(after)} after`);
  }
  assert.ok(leaks.length === 0, leaks.join("\n"));
});

function connect(socketPath: string) {
  // Without an agent, each call has a connection of its own.
  const nodeOptions = { socketPath, agent: false };
  const transport = createConnectTransport({ baseUrl: "http://localhost", httpVersion: "1.1", nodeOptions });
  return {
    vms: createClient(VmService, transport),
    groups: createClient(GroupService, transport),
    jobs: createClient(JobService, transport),
    secrets: createClient(SecretService, transport),
    trash: createClient(TrashService, transport),
    volumes: createClient(VolumeService, transport),
  };
}

async function createAndDelete(api: ReturnType<typeof connect>, batch: string): Promise<void> {
  const { vms, groups, jobs, secrets, trash, volumes } = api;
  const names = Array.from({ length: BATCH_SIZE }, (_, index) => `${batch}-${index}`);
  const forEach = (work: (name: string) => Promise<unknown>) => Promise.all(names.map(work));
  const image = "app";

  await forEach(async (name) => {
    await secrets.createSecret({ name, spec: { generate: true } });
    await volumes.createVolume({ name, spec: { sizeBytes: 2n ** 26n } });
    await vms.createVm({ name, spec: { image, volumes: [`${name}:/data`], secrets: { KEY: name } } });
    await groups.createGroup({ name, spec: { vm: { image }, count: 1 } });
    await jobs.createJob({ name: `job-${name}`, spec: { vm: { image } } });
  });
  await waitFor("all VMs to run", async () => {
    const running = await vms.listVms({ filter: { states: [VmState.RUNNING] } });
    return running.vms.length === 3 * BATCH_SIZE;
  });

  await forEach(async (name) => {
    const client = new AbortController();
    const streams = [vms.watchVms({ vm: name }, client), vms.readVmLog({ vm: name, follow: true }, client)];
    for (const stream of [...streams, groups.watchGroups({}, client)]) await stream[Symbol.asyncIterator]().next();
    client.abort();
    await vms.deleteVm({ vm: name, purge: true });
    await groups.deleteGroup({ name });
    await jobs.deleteJob({ name: `job-${name}` });
  });
  await waitFor("all VMs to be gone", async () => (await vms.listVms({})).vms.length === 0);
  await forEach(async (name) => {
    await volumes.deleteVolume({ name });
    await trash.purgeFromTrash({ item: name });
    await secrets.deleteSecret({ name });
    await trash.purgeFromTrash({ item: name });
  });
  await waitFor("all other objects to be gone", async () => {
    const lists = [await groups.listGroups({}), await jobs.listJobs({}), await trash.listTrash({})];
    return lists.every(({ items }) => items.length === 0);
  });
}

async function countDescriptors({ daemonPid }: TestNode): Promise<Counts> {
  const directory = `/proc/${daemonPid}/fd`;
  const targets = (await readdir(directory)).map((name) => readlink(join(directory, name)).catch(() => "closed"));
  return tally(await Promise.all(targets));
}

async function countProcesses(node: TestNode): Promise<Counts> {
  const processes = await listNodeProcesses(node.daemonPid, [node.dataDirectory, await node.runDirectory()]);
  return tally(processes.map(({ commandLine }) => commandLine.split("\0")[0] ?? ""));
}

/** etcd adds and removes its files when it likes. */
async function countFiles(node: TestNode): Promise<Counts> {
  const directories = [node.dataDirectory, await node.runDirectory()];
  const paths = await Promise.all(directories.map((directory) => readdir(directory, { recursive: true })));
  return tally(paths.flat().filter((path) => !path.startsWith("etcd/")));
}

/** The store remembers requests for a week. */
async function countRecords(node: TestNode): Promise<Counts> {
  const keys = (await readRecords(node, STORE_PREFIX)).map(({ key }) => key);
  return tally(keys.filter((key) => !key.startsWith(kindPrefix("operations"))));
}

async function scrape(node: TestNode): Promise<string> {
  return (await fetch((await node.endpoints()).metrics)).text();
}

/** A histogram counts once. */
async function countSeries(node: TestNode): Promise<Counts> {
  const page = await scrape(node);
  return tally((page.match(/^\w+/gm) ?? []).filter((name) => !/_(bucket|sum)$/.test(name)));
}

async function countHeap(node: TestNode): Promise<Counts> {
  const file = `${node.configFile}.heap`;
  process.kill(node.daemonPid, "SIGUSR2");
  await waitFor("a snapshot of the heap", () => existsSync(file));
  const heap = JSON.parse(await readFile(file, "utf8")) as HeapSnapshot;
  await rm(file);
  return countHeapObjects(heap, BOUNDED_CACHES);
}

/** Names that differ only in their IDs and numbers count together. */
function tally(names: readonly string[]): Counts {
  const groups = Map.groupBy(names, (name) => name.replaceAll(/[0-9a-f-]{16,}|\d+/g, "…"));
  return new Map([...groups].map(([name, { length }]) => [name, length]));
}

function sum(counts: Counts): number {
  return counts.values().reduce((total, count) => total + count, 0);
}

function describeGrowth(before: Counts, after: Counts): string {
  return [...after]
    .map(([name, count]) => ({ name, growth: count - (before.get(name) ?? 0) }))
    .filter(({ growth }) => growth > 0)
    .toSorted((left, right) => right.growth - left.growth)
    .slice(0, SHOWN_NAMES)
    .map(({ name, growth }) => `\n  ${growth} more: ${name}`)
    .join("");
}
