/** The jobs of a copy with QEMU: a `blockdev-mirror` for each disk forwards the guest's writes, and exports read disks. */
import { once } from "node:events";
import { connect } from "node:net";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause, succeeds } from "#base/waiting.ts";
import { ALLOCATION, bitmapContext, connectNbd, isDirty, type NbdClient } from "#nbd/nbd-client.ts";
import { ensureNbdServer } from "#runtime/qemu/monitor/nbd-server.ts";
import type { QemuDirectory } from "#runtime/qemu/monitor/qemu-socket.ts";
import { type QmpReply, query } from "#runtime/qemu/monitor/qmp-query.ts";
import { relayNode } from "./relay-protocol.ts";
import type { BlockJob, BlockJobs, DiskReading, SourceDisk } from "../ports.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { openUnchanging, type ServedDisk } from "./disk-server.ts";
import { forgetChanges, settleChanges, trackChanges } from "./change-bitmaps.ts";
import { copyFilterNode } from "#runtime/qemu/plan/disk-arguments.ts";
import { announceAnew, type AnnouncingHost, endAnnouncing } from "./announce-writes.ts";

export interface JobsHost extends AnnouncingHost {
  readonly files: VmFiles;
  readonly place: QemuDirectory;
  readonly clock: Clock;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
  readonly disks: () => readonly GuestDisk[];
}

interface GuestDisk extends ServedDisk {
  /** Its block node. */
  readonly node: string;
}

const JOB = /^copy\d+-(\d+)$/;
const BEFORE_READY: ReadonlySet<string> = new Set(["created", "running", "paused"]);
const READ_PREFIX = "copy-";
const SYNC_PREFIX = "sync-";
const MONITOR_POLL_MS = 200;
const JOB_POLL_MS = 5;
const MAXIMUM_WAIT_MS = 20_000;
/** Never: after that, QEMU would continue without the copy although others rely on it. */
const RECONNECT_SECONDS = 2 ** 31 - 1;

/** Job and block node of one disk. They keep their name when another copy replaces this one. */
const jobOf = (index: number, epoch: number): string => `copy${index}-${epoch}`;

export function createBlockJobs(host: JobsHost): BlockJobs {
  const nodes = (): string[] => host.disks().map(({ node }) => node);
  return {
    diskNames: () => host.disks().map(({ name }) => name),
    inspectDisks: () => inspectDisks(host),
    list: async () => (await listJobs(host)).map(describeJob),
    start: (epoch) => startJobs(host, epoch),
    end: (options) => endJobs(host, options),
    async activateDisks() {
      // QEMU takes a file over when it exports it.
      await removeExports(host);
      for (const node of nodes()) await (await readNode(host, node))[Symbol.asyncDispose]();
    },
    async read(name) {
      const disk = host.disks().find((each) => each.name === name);
      if (disk === undefined) throw lacksDisk(name);
      await removeExports(host);
      return readNode(host, disk.node, { bitmap: await settleChanges(host.execute, disk.node) });
    },
    trackChanges: () => trackChanges(host.execute, nodes()),
    forgetChanges: () => forgetChanges(host.execute, nodes()),
    announceAnew: () => announceAnew(host),
    async endAnnouncing() {
      // That of an earlier daemon would keep its disk open.
      await removeExports(host, SYNC_PREFIX);
      await endAnnouncing(host);
    },
    async syncDisks() {
      // QEMU has no command for this that leaves its monitor free.
      await removeExports(host, SYNC_PREFIX);
      for (const node of nodes()) {
        await using reading = await readNode(host, node, { prefix: SYNC_PREFIX });
        await reading.source.flush();
      }
    },
    endReads: () => removeExports(host),
  };
}

async function inspectDisks({ execute, disks, files }: JobsHost): Promise<readonly SourceDisk[]> {
  const nodes = await query(execute, "query-named-block-nodes", { flat: true });
  return disks().map((disk) => {
    const { "virtual-size": sizeBytes, snapshots = [] } =
      nodes.find((node) => node["node-name"] === disk.node)?.image ?? {};
    if (sizeBytes === undefined) throw lacksDisk(disk.name);
    const tags = snapshots.map(({ name }) => name);
    return { name: disk.name, sizeBytes, tags, open: (tag) => openUnchanging(files, disk, tag) };
  });
}

function lacksDisk(name: string): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", `the guest has no disk ${name}`);
}

function describeJob({ id, status, error }: QmpReply<"query-jobs">[number]): BlockJob {
  const epoch = Number(JOB.exec(id)?.[1]);
  if (status === "concluded" || status === "aborting") return { epoch, state: "failed", error };
  return { epoch, state: status === "ready" ? "ready" : "starting" };
}

/** The monitor may be away for a moment, above all after a restart of the daemon. */
async function listJobs({ execute, clock, lifetime }: JobsHost): Promise<QmpReply<"query-jobs">> {
  const untilMs = clock.monotonicMs() + MAXIMUM_WAIT_MS;
  for (;;) {
    try {
      return (await query(execute, "query-jobs")).filter(({ id }) => JOB.test(id));
    } catch (error) {
      if (lifetime.aborted || clock.monotonicMs() > untilMs) throw error;
    }
    await pause(clock, MONITOR_POLL_MS, lifetime);
  }
}

/** The jobs copy nothing but the new writes. */
async function startJobs(host: JobsHost, epoch: number): Promise<void> {
  const { execute } = host;
  const known = (await listJobs(host)).map(({ id }) => id);
  for (const [index, { name, node }] of host.disks().entries()) {
    const target = jobOf(index, epoch);
    if (known.includes(target)) continue;
    // An earlier daemon may have stopped between the two commands.
    await succeeds(execute("blockdev-del", { "node-name": target }));
    await execute("blockdev-add", { "node-name": target, ...relayNode(name, RECONNECT_SECONDS) });
    await execute("blockdev-mirror", {
      "job-id": target,
      device: node,
      target,
      sync: "none",
      "filter-node-name": copyFilterNode(node),
      "copy-mode": "write-blocking",
      "on-target-error": "report",
      "auto-dismiss": false,
    });
  }
}

/** QEMU first finishes the writes that are under way, and its monitor waits until the relay has confirmed them. */
async function endJobs(host: JobsHost, { force = false } = {}): Promise<void> {
  const { execute, clock } = host;
  if (!force) await awaitSetup(host);
  for (const { id } of await listJobs(host)) {
    // The connection is closed first, so that the job has nothing left to wait for.
    if (force) await succeeds(execute("yank", { instances: [{ type: "block-node", "node-name": id }] }));
    await succeeds(execute("block-job-cancel", { device: id, force }));
    const untilMs = clock.monotonicMs() + MAXIMUM_WAIT_MS;
    while (!(await succeeds(execute("job-dismiss", { id }))) && (await listJobs(host)).some((job) => job.id === id)) {
      if (clock.monotonicMs() > untilMs) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the copy does not end");
      await pause(clock, JOB_POLL_MS);
    }
    await succeeds(execute("blockdev-del", { "node-name": id }));
  }
}

/** QEMU ends a job by force if it is not ready yet. */
async function awaitSetup(host: JobsHost): Promise<void> {
  const untilMs = host.clock.monotonicMs() + MAXIMUM_WAIT_MS;
  while ((await listJobs(host)).some(({ status }) => BEFORE_READY.has(status)) && host.clock.monotonicMs() < untilMs) {
    await pause(host.clock, JOB_POLL_MS);
  }
}

/** @param options.bitmap has the changes of the disk */
async function readNode(
  host: JobsHost,
  node: string,
  { bitmap, prefix = READ_PREFIX }: { readonly bitmap?: string | undefined; readonly prefix?: string } = {},
): Promise<DiskReading & { readonly source: NbdClient }> {
  const { execute, place } = host;
  const id = `${prefix}${node}`;
  const bitmaps = bitmap === undefined ? [] : [bitmap];
  await using server = await ensureNbdServer(execute, place);
  await execute("block-export-add", { type: "nbd", id, name: id, "node-name": node, bitmaps });
  const socket = connect(server.socketPath);
  await once(socket, "connect");
  const source = await connectNbd(socket, id, [ALLOCATION, ...bitmaps.map(bitmapContext)]);
  return {
    source,
    changes: bitmap === undefined ? undefined : () => source.ranges(bitmapContext(bitmap), isDirty),
    async [Symbol.asyncDispose]() {
      source[Symbol.dispose]();
      await succeeds(removeExports(host, prefix));
    },
  };
}

async function removeExports({ execute, clock }: JobsHost, prefix = READ_PREFIX): Promise<void> {
  const untilMs = clock.monotonicMs() + MAXIMUM_WAIT_MS;
  while (clock.monotonicMs() < untilMs) {
    const own = (await query(execute, "query-block-exports")).filter(({ id }) => id.startsWith(prefix));
    if (own.length === 0) return;
    for (const { id } of own) await succeeds(execute("block-export-del", { id, mode: "hard" }));
    await pause(clock, JOB_POLL_MS);
  }
}
