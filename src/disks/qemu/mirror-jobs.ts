/** Manages QEMU's part of a copy: a job for each disk that forwards the guest's writes, and exports to read disks. */
import { once } from "node:events";
import { connect } from "node:net";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause, succeeds } from "#base/waiting.ts";
import { ALLOCATION, connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { ensureNbdServer } from "#runtime/qemu/monitor/nbd-server.ts";
import type { QemuDirectory } from "#runtime/qemu/monitor/qemu-socket.ts";
import type { Execute } from "#runtime/qemu/monitor/qmp-client.ts";
import { type QmpReply, query } from "#runtime/qemu/monitor/qmp-query.ts";
import { QEMU_SOCKET } from "./relay-protocol.ts";

export interface MirrorHost {
  readonly execute: Execute;
  readonly place: QemuDirectory;
  readonly clock: Clock;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
}

export interface MirroredDisk {
  readonly name: string;
  /** Its block node. */
  readonly node: string;
}

const JOB = /^copy\d+-\d+$/;
const BEFORE_READY: ReadonlySet<string> = new Set(["created", "running", "paused"]);
const EXPORT_PREFIX = "copy-";
const MONITOR_POLL_MS = 200;
const JOB_POLL_MS = 5;
const MAXIMUM_WAIT_MS = 20_000;
/** Never: after that, QEMU would continue without the copy although others rely on it. */
const RECONNECT_SECONDS = 2 ** 31 - 1;

/** Job and block node of one disk. They keep their name when another copy replaces this one. */
const jobOf = (index: number, epoch: number): string => `copy${index}-${epoch}`;

/** The monitor may be away for a moment, above all after a restart of the daemon. */
export async function listJobs({ execute, clock, lifetime }: MirrorHost): Promise<QmpReply<"query-jobs">> {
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

/** From then on, each write of the guest completes only when the relay has confirmed it. The jobs copy nothing else. */
export async function startJobs(host: MirrorHost, disks: readonly MirroredDisk[], epoch: number): Promise<void> {
  const { execute } = host;
  const known = (await listJobs(host)).map(({ id }) => id);
  for (const [index, { name, node }] of disks.entries()) {
    const target = jobOf(index, epoch);
    if (known.includes(target)) continue;
    // An earlier daemon may have stopped between the two commands.
    await succeeds(execute("blockdev-del", { "node-name": target }));
    await execute("blockdev-add", {
      driver: "nbd",
      "node-name": target,
      server: { type: "unix", path: QEMU_SOCKET },
      export: name,
      "reconnect-delay": RECONNECT_SECONDS,
      discard: "unmap",
    });
    await execute("blockdev-mirror", {
      "job-id": target,
      device: node,
      target,
      sync: "none",
      "filter-node-name": `${node}-copied`,
      "copy-mode": "write-blocking",
      "on-target-error": "report",
      "auto-dismiss": false,
    });
  }
}

/** Returns whether the jobs have nothing left to copy. @throws BlixardError HYPERVISOR_FAILED if QEMU has ended one */
export async function checkJobs(host: MirrorHost, diskCount: number): Promise<boolean> {
  const own = await listJobs(host);
  const broken = own.find(({ status }) => status === "concluded" || status === "aborting");
  if (broken === undefined && own.length === diskCount) return own.every(({ status }) => status === "ready");
  throw new BlixardError("HYPERVISOR_FAILED", `a disk could not be copied: ${broken?.error ?? "the copy ended"}`);
}

/** Newer versions of QEMU pass a write on at once only after the job has set itself up. */
export async function awaitJobs(host: MirrorHost, diskCount: number): Promise<void> {
  const untilMs = host.clock.monotonicMs() + MAXIMUM_WAIT_MS;
  while (!(await checkJobs(host, diskCount))) {
    if (host.clock.monotonicMs() > untilMs)
      throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the copy does not begin");
    await pause(host.clock, JOB_POLL_MS);
  }
}

/**
 * The guest writes here alone from then on. QEMU first finishes the writes that are under way, and its monitor waits until
 * the relay has confirmed them.
 * @param options.force needs no relay. It is the last resort, for a host on which no relay can start
 */
export async function endJobs(host: MirrorHost, { force = false } = {}): Promise<void> {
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
async function awaitSetup(host: MirrorHost): Promise<void> {
  const untilMs = host.clock.monotonicMs() + MAXIMUM_WAIT_MS;
  while ((await listJobs(host)).some(({ status }) => BEFORE_READY.has(status)) && host.clock.monotonicMs() < untilMs) {
    await pause(host.clock, JOB_POLL_MS);
  }
}

/** Reads what the guest sees. It also makes QEMU take over the file of a guest that has arrived. */
export async function readDisk(
  host: MirrorHost,
  { node }: MirroredDisk,
): Promise<{ readonly source: NbdClient } & AsyncDisposable> {
  const { execute, place } = host;
  const id = `${EXPORT_PREFIX}${node}`;
  await using server = await ensureNbdServer(execute, place);
  await removeExports(host);
  await execute("block-export-add", { type: "nbd", id, name: id, "node-name": node });
  const socket = connect(server.socketPath);
  await once(socket, "connect");
  const source = await connectNbd(socket, id, [ALLOCATION]);
  return {
    source,
    async [Symbol.asyncDispose]() {
      source[Symbol.dispose]();
      await succeeds(removeExports(host));
    },
  };
}

/** Also removes the exports of an earlier daemon. QEMU keeps a disk open until they are gone. */
export async function removeExports({ execute, clock }: MirrorHost): Promise<void> {
  const untilMs = clock.monotonicMs() + MAXIMUM_WAIT_MS;
  while (clock.monotonicMs() < untilMs) {
    const own = (await query(execute, "query-block-exports")).filter(({ id }) => id.startsWith(EXPORT_PREFIX));
    if (own.length === 0) return;
    for (const { id } of own) await succeeds(execute("block-export-del", { id, mode: "hard" }));
    await pause(clock, JOB_POLL_MS);
  }
}
