/**
 * The guardian is the parent process of all guests of a node. Guests therefore outlive the daemon, but do not run
 * beyond their lease.
 *
 * There is one small process per data directory. The daemon starts it in a separate session, or a service manager runs
 * it; its state file tells where it is. It starts QEMU in a control group, holds the connections to consoles, monitors
 * and agents, writes the limited serial logs, reports exits until they are acknowledged, renews the node's lease
 * with other guardians, and freezes guests whose lease has ended. It decides nothing else, imports only Node.js
 * modules, and must not crash, because its guests end with it.
 *
 *   lock → sweep orphans → load records → listen → serve ⟶ end
 *
 * It exits when a daemon requests this and no guests run, by itself after `idleTimeoutMs` without guests and clients
 * (but not as a service), and on SIGTERM, which also ends its guests, because it means a shutdown or an explicit
 * request. As a service, it first asks them to shut down. Only SIGTERM ends it while other guardians ask it for leases.
 */
import { mkdir, unlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { isFrozen } from "#model/cluster/guest-lease.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import { acquireLock } from "#process/lock-file.ts";
import { readOrEmpty } from "#process/read-file.ts";
import { CGROUP_ROOT, openControlGroups } from "./control-groups.ts";
import { createFence } from "./fence.ts";
import { checkFolder, claimFolder } from "./folder-record.ts";
import { loadRecords } from "./guest-records.ts";
import { createGuests } from "./guests.ts";
import { loadLeaseKey } from "./lease-key.ts";
import { sweepOrphans } from "./orphan-sweep.ts";
import { createOwnLog, type OwnLog } from "./own-log.ts";
import type { Clock } from "#base/clock.ts";
import { MAXIMUM_SOCKET_PATH_BYTES } from "#base/socket-path.ts";
import { createTasks } from "#base/tasks.ts";
import { createSerialHubs } from "./serial-hub.ts";
import { startGuardianServer } from "./server.ts";
import { removeGuardianState, writeGuardianState } from "./state-file.ts";
import { createWitness, createWitnessCaller } from "./witness.ts";

export interface GuardianOptions {
  /** Directory for records, lock, state file and log. Must survive reboots. */
  readonly stateDir: string;
  /** The path has at most 107 bytes. */
  readonly socketPath: string;
  readonly identity: ProcessIdentity;
  /** Boot ID of the host. Tests use others. */
  readonly bootId: string;
  /** Undefined: it runs as a service and never exits by itself. */
  readonly idleTimeoutMs: number | undefined;
  /** Time for guests to shut down before the guardian ends them. 0: they are not asked. */
  readonly powerOffMs: number;
  readonly clock: Clock;
  readonly readUptimeSeconds: () => number;
}

export interface Guardian {
  readonly log: OwnLog;
  /** Resolves when it has ended, on request or because it was idle. */
  readonly ended: Promise<void>;
  /** Ends all guests, then itself. */
  stop(why: string): void;
}

// QEMU reacts to SIGTERM at once and flushes its disks.
const STOP_GRACE_MS = 5_000;
const UPTIME_POLL_MS = 200;

/** @throws BlixardError DATA_DIRECTORY_LOCKED if another guardian uses this folder; DATA_DIRECTORY_COPIED */
export async function startGuardian(options: GuardianOptions): Promise<Guardian> {
  const { stateDir, socketPath, identity, bootId, readUptimeSeconds } = options;
  requireShortPath(socketPath);
  await mkdir(stateDir, { recursive: true, mode: 0o700 });
  await mkdir(dirname(socketPath), { recursive: true, mode: 0o700 });
  await checkFolder(stateDir);
  const lock = await acquireLock({ lockDir: join(stateDir, "lock"), identity, description: "a guardian" });
  // Records of a guardian that died, or of another folder.
  await removeGuardianState(stateDir);
  await claimFolder(stateDir);
  const { log, flushed } = createOwnLog(join(stateDir, "guardian.log"));
  const tasks = createTasks({ now: Date.now, log: (_, message, { vmId }, error) => log(message, { vmId }, error) });
  const orphans = await sweepOrphans(stateDir);
  const records = await loadRecords(stateDir, bootId);
  const key = await loadLeaseKey(stateDir, log);
  const membership = await readOrEmpty("/proc/self/cgroup");
  const groups = await openControlGroups({ root: CGROUP_ROOT, membership, pid: identity.pid });
  await Promise.all(records.map(groups.remove));
  // Left by a guardian that was killed. We hold the lock, so nobody listens on it.
  await unlink(socketPath).catch(() => {});

  const { promise: ended, resolve: resolveEnded } = Promise.withResolvers<void>();
  const shared = { ...options, tasks, log, key, ...createSerialHubs() };
  const readUptimeMs = (): number => readUptimeSeconds() * 1000;
  const fence = createFence({ clock: options.clock, readUptimeMs, pollMs: UPTIME_POLL_MS });
  const witness = createWitness({ key, readUptimeMs, log });
  const guests = createGuests({
    ...shared,
    fence,
    groups,
    records,
    onExited: (guest) => {
      log("guest ended", { vmId: guest.vmId, instanceId: guest.instanceId, reason: guest.exit?.reason });
      server.broadcast({ event: "exited", guest });
      watchIdleness();
    },
    onStderr: (guest) => server.broadcast({ event: "stderr", guest }),
    onFreeze(guest) {
      log(isFrozen(guest.freeze) ? "guest frozen" : "guest thawed", { vmId: guest.vmId, instanceId: guest.instanceId });
      server.broadcast({ event: "freeze", guest });
    },
  });
  const isWanted = (): boolean => guests.needLease(server.clientCount > 0);
  const caller = createWitnessCaller({ key, readUptimeMs, fence, isWanted });
  const server = await startGuardianServer({
    ...shared,
    guests,
    fence,
    witness,
    caller,
    onClientsChanged: watchIdleness,
    onShutdown: (force) => {
      // As a service, only the service manager stops it.
      if (force || (options.idleTimeoutMs !== undefined && !witness.isNeeded())) stop("asked to");
    },
  });
  await writeGuardianState(stateDir, { identity, socketPath });
  log("serving", { pid: identity.pid, bootId, orphans, records: records.length });

  let idleTimer: NodeJS.Timeout | undefined;
  let isStopping = false;
  watchIdleness();

  function watchIdleness(): void {
    clearTimeout(idleTimer);
    if (options.idleTimeoutMs === undefined || isStopping) return;
    if (guests.runningCount > 0 || server.clientCount > 0) return;
    idleTimer = setTimeout(() => (witness.isNeeded() ? watchIdleness() : stop("nothing to do")), options.idleTimeoutMs);
  }

  function stop(why: string): void {
    if (isStopping) return;
    isStopping = true;
    log("ending", { why, guests: guests.runningCount });
    tasks.run({ name: "guardian", warning: "could not end" }, end);
  }

  async function end(): Promise<void> {
    clearTimeout(idleTimer);
    await guests.endAll("guardian_stopped", { powerOffMs: options.powerOffMs, graceMs: STOP_GRACE_MS });
    caller.close();
    witness.close();
    await removeGuardianState(stateDir);
    await server.close();
    await flushed();
    await lock.release();
    resolveEnded();
  }

  return { log, ended, stop };
}

function requireShortPath(socketPath: string): void {
  const bytes = Buffer.byteLength(socketPath);
  if (bytes <= MAXIMUM_SOCKET_PATH_BYTES) return;
  throw new BlixardError("CONFIG_INVALID", `the socket path ${socketPath} has ${bytes} bytes`, {
    hint: `Use a shorter run directory: the path may have at most ${MAXIMUM_SOCKET_PATH_BYTES} bytes.`,
  });
}
