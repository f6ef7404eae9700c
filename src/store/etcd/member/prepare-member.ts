/**
 * Starts the etcd process of this node's member as its files say: alone on Unix sockets, or with a TLS listener for
 * other members. The supervisor decides when.
 */
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { endKeptProcess, startKeptProcess } from "#process/keeper/kept-process.ts";
import { endProcess } from "#process/kill-ladder.ts";
import type { ChildHandle, ExitStatus } from "#process/spawn.ts";
import type { Logger } from "#telemetry/port.ts";
import { createEtcdConnection, type EtcdConnection } from "../client/connection.ts";
import { createEtcdMembers } from "../client/etcd-members.ts";
import { isSlowDisk, measureFdatasync, percentile90 } from "./disk-probe.ts";
import type { EtcdEndpoint } from "../client/endpoint.ts";
import { planEtcdArguments, planEtcdEnvironment } from "./etcd-arguments.ts";
import { diagnoseMemberEnd, removedError } from "./etcd-failure.ts";
import { createEtcdMaintenance } from "../client/etcd-maintenance.ts";
import type { EtcdVersion } from "#model/cluster/etcd-version.ts";
import { readEtcdVersion } from "./etcd-version.ts";
import {
  checkLogPresent,
  checkVersionFits,
  ensureMemberDirectory,
  isMarkedRemoved,
  markRemoved,
  type MemberFile,
  type MemberPaths,
  memberPathsIn,
  readMemberFile,
  toDirectoryError,
  writeMemberFile,
} from "./member-files.ts";
import { createMemberJail } from "./member-jail.ts";
import { openMemberLog } from "./member-log.ts";
import { newMemberName } from "./membership.ts";
import { checkPeerFiles, type PeerListener, peerUrlOf, readAuthorities } from "./peer-listener.ts";

export interface MemberOptions {
  /** Absolute path of the program. */
  readonly etcdPath: string;
  readonly tools: FindToolOptions;
  /** Data directory of the node. The member uses `etcd/` in it. */
  readonly dataDir: string;
  /** Must exist, with mode 0700 and a short path. It gets the member's socket. */
  readonly runDir: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Size at which the member refuses writes. Default 4 GiB. */
  readonly quotaBytes?: number;
  /** Listener for other members. Without it, the member stays alone. */
  readonly peers?: PeerListener;
  /** See `EtcdArgumentsOptions`. Default false. */
  readonly forceNewCluster?: boolean;
  /** Durations of fdatasync in ms, ascending. Default: measured. */
  readonly measureDisk?: (directory: string) => Promise<readonly number[]>;
}

/** A member whose files are in order. Launch it again only after its last process has ended. */
export interface PreparedMember {
  /** Resolves when it serves requests. After an error, no process is left. @throws BlixardError why it does not serve */
  launch(signal: AbortSignal): Promise<RunningMember>;
  /** Explains why a process that had served ended by itself. */
  explainExit(exit: ExitStatus): Promise<BlixardError>;
  /**
   * From the next launch on, the member listens for others. Resolves with false if it already does.
   * @throws BlixardError CONFIG_INVALID without `peers`
   */
  openToPeers(): Promise<boolean>;
  /** Returns whether its peers' certificate authorities were replaced since the launch, when it read them. */
  hasOldAuthorities(): Promise<boolean>;
  close(): void;
}

export interface RunningMember {
  readonly child: ChildHandle;
  readonly version: EtcdVersion;
  readonly startedAtMs: number;
}

export const DEFAULT_QUOTA_BYTES = 4 * 1024 ** 3;
const START_TIMEOUT_MS = 60_000;
/** A new member gets this long to reach the cluster, and to get its data and a vote. */
const JOIN_TIMEOUT_MS = 10 * 60_000;
const STOP_GRACE_MS = 5000;
const POLL_MS = 25;

/**
 * Reads the member's files, and ends the etcd of a crashed daemon.
 * @throws BlixardError DATA_DIRECTORY_*, DISK_FULL, MEMBER_REMOVED
 */
export async function prepareMember(options: MemberOptions, endpoint: EtcdEndpoint): Promise<PreparedMember> {
  const { clock, logger, dataDir } = options;
  const paths = memberPathsIn(dataDir);
  let file = await readUsableFile(paths);
  if (file.openToPeers) requirePeers(options);
  await endPredecessor(paths);
  await warnOfSlowDisk(paths, options);
  const log = openMemberLog({ path: paths.log });
  /** Certificate authorities that the running member trusts. */
  let trustedPem: string | undefined;

  const jail = createMemberJail(options, paths.data);
  let isClosed = false;

  async function change(values: Partial<MemberFile>): Promise<void> {
    const changed = { ...file, ...values };
    await writeMemberFile(paths, changed);
    file = changed;
  }

  async function spawnMember(signal: AbortSignal): Promise<RunningMember> {
    // A package may have replaced the program since the last launch.
    const version = await readEtcdVersion(options.etcdPath, signal);
    checkVersionFits(file, version);
    // Its name must be on disk before etcd uses it.
    if (!file.bootstrapped) await writeMemberFile(paths, file);
    await checkLogPresent(paths, file);
    const peers = file.openToPeers ? requirePeers(options) : undefined;
    trustedPem = peers && (await readAuthorities(peers));
    const child = await spawnEtcd(options, version, file, prepareJail(jail, peers));
    if (child.stderr !== undefined) log.follow(child.stderr);
    return { child, version, startedAtMs: clock.monotonicMs() };
  }

  async function launch(launchSignal: AbortSignal): Promise<RunningMember> {
    const member = await spawnMember(launchSignal);
    try {
      const memberId = await waitUntilServing(member, options, {
        endpoint,
        timeoutMs: startTimeoutMs(file),
        signal: launchSignal,
        checkReady,
        explainExit: (exit) => explainExit(exit, true),
      });
      // From now on its log must exist, and its ID is known. An etcd that never served must not lock out the one before.
      const served = { ...file, bootstrapped: true, memberId, etcdVersion: member.version };
      if (!isDeepStrictEqual(served, file)) await change(served);
      return member;
    } catch (error) {
      await endMember(member);
      throw error;
    }
  }

  /** Resolves with its ID if the member serves and the cluster knows its address. Every step can be repeated. */
  async function checkReady(connection: EtcdConnection, launchSignal: AbortSignal): Promise<string> {
    jail.publishSocket();
    const maintenance = createEtcdMaintenance(connection);
    await maintenance.checkServing(launchSignal);
    const { memberId } = await maintenance.status(launchSignal);
    if (file.openToPeers) await publishPeerUrl(connection, options, memberId, launchSignal);
    return memberId;
  }

  async function explainExit(exit: ExitStatus, isStarting = false): Promise<BlixardError> {
    const error = diagnoseMemberEnd(exit, log.lastLines(), paths.data, isStarting);
    if (error.code !== "MEMBER_REMOVED") return error;
    // Every later start would fail in the same way.
    const warning = "could not record on disk that the member was removed";
    await markRemoved(paths).catch((cause: unknown) => logger.warn(warning, {}, cause));
    return error;
  }

  return {
    launch,
    explainExit,
    async openToPeers() {
      const peers = requirePeers(options);
      if (file.openToPeers) return false;
      await checkPeerFiles(peers);
      await change({ openToPeers: true });
      return true;
    },
    async hasOldAuthorities() {
      jail.passOnCertificate();
      const currentPem = trustedPem === undefined ? undefined : await readAuthorities(requirePeers(options));
      // If the file was removed, the member must go on, because it would not start again.
      return currentPem !== undefined && currentPem !== trustedPem;
    },
    close() {
      // The files may belong to a successor by now.
      if (isClosed) return;
      isClosed = true;
      jail.close();
    },
  };
}

function prepareJail(jail: ReturnType<typeof createMemberJail>, peers: PeerListener | undefined) {
  try {
    return jail.prepare(peers);
  } catch (cause) {
    if (cause instanceof BlixardError) throw cause;
    throw new BlixardError("STORE_UNAVAILABLE", "cannot prepare the files of the consensus member", {
      cause,
      hint: "Check that the node can write to its data directory and its run directory, and has its certificates.",
    });
  }
}

/** Tells the cluster where others reach this member. Only a change needs a quorum. */
async function publishPeerUrl(
  connection: EtcdConnection,
  options: MemberOptions,
  memberId: string,
  signal: AbortSignal,
) {
  const peerUrl = peerUrlOf(requirePeers(options));
  const members = createEtcdMembers(connection);
  const own = (await members.list({ signal })).find(({ id }) => id === memberId);
  if (own?.peerUrls.length === 1 && own.peerUrls[0] === peerUrl) return;
  await members.setPeerUrl(memberId, peerUrl, { signal });
  options.logger.info(`other members can reach this one at ${peerUrl}`);
}

function spawnEtcd(
  options: MemberOptions,
  version: EtcdVersion,
  file: MemberFile,
  { program, peers }: ReturnType<typeof prepareJail>,
): Promise<ChildHandle> {
  const paths = memberPathsIn(options.dataDir);
  const args = planEtcdArguments({
    version,
    memberName: file.name,
    dataDir: paths.data,
    quotaBytes: options.quotaBytes ?? DEFAULT_QUOTA_BYTES,
    peers,
    joins: file.bootstrapped ? undefined : file.joins,
    forceNewCluster: options.forceNewCluster,
  });
  return startKeptProcess(paths.process, {
    ...program,
    args,
    // Without our ETCD_* variables, because they would override the arguments.
    environment: { ...program.environment, ...planEtcdEnvironment(version, process.arch) },
    umask: 0o077,
    stderr: "pipe",
    // In the jail it is killed instead, which etcd survives like a power failure.
    parentDeathSignal: "TERM",
  });
}

/**
 * A member that has served before waits for as long as it takes. A large store loads slowly. After a power failure, there
 * is no quorum until enough machines have booted, which can take days.
 */
function startTimeoutMs(file: MemberFile): number {
  if (file.bootstrapped) return Number.POSITIVE_INFINITY;
  return file.openToPeers ? JOIN_TIMEOUT_MS : START_TIMEOUT_MS;
}

interface Startup {
  readonly endpoint: EtcdEndpoint;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly checkReady: (connection: EtcdConnection, signal: AbortSignal) => Promise<string>;
  readonly explainExit: (exit: ExitStatus) => Promise<BlixardError>;
}

/** Resolves with the member's ID. */
async function waitUntilServing(
  { child, startedAtMs }: RunningMember,
  { clock, logger, dataDir }: MemberOptions,
  { endpoint, timeoutMs, signal, checkReady, explainExit }: Startup,
): Promise<string> {
  const paths = memberPathsIn(dataDir);
  const connection = createEtcdConnection({ endpoints: [endpoint] });
  let exited = false;
  let warnings = 0;
  const exit = child.exited.finally(() => (exited = true));
  try {
    for (;;) {
      if (exited) throw await explainExit(await exit);
      if (signal.aborted) {
        throw new BlixardError("CANCELLED", "the start of the consensus member was cancelled");
      }
      try {
        const memberId = await Promise.race([checkReady(connection, signal), exit]);
        if (!exited && typeof memberId === "string") return memberId;
      } catch (error) {
        const waitedMs = clock.monotonicMs() - startedAtMs;
        if (waitedMs > START_TIMEOUT_MS * (warnings + 1)) {
          warnings++;
          logger.warn(`the consensus member is not ready yet; its log is ${paths.log}`, {}, error);
        }
        if (waitedMs > timeoutMs) {
          throw new BlixardError("STORE_UNAVAILABLE", `the consensus member was not ready within ${timeoutMs} ms`, {
            cause: error,
            hint: `See its log, ${paths.log}; if it never becomes ready, its data is damaged: restore it from a backup.`,
          });
        }
        await pause(clock, POLL_MS, signal);
      }
    }
  } finally {
    connection.close();
  }
}

/** Sends SIGTERM and, after 5 s, SIGKILL. */
export async function endMember({ child }: RunningMember): Promise<void> {
  await endProcess(child.identity, { graceMs: STOP_GRACE_MS, exited: child.exited });
}

async function readUsableFile(paths: MemberPaths): Promise<MemberFile> {
  await ensureMemberDirectory(paths);
  if (await isMarkedRemoved(paths)) throw removedError();
  return (await readMemberFile(paths)) ?? { name: newMemberName(), bootstrapped: false, openToPeers: false };
}

function requirePeers({ peers, dataDir }: MemberOptions): PeerListener {
  if (peers !== undefined) return peers;
  throw new BlixardError(
    "CONFIG_INVALID",
    `the consensus member in ${dataDir} has peers, but this node is not configured for peers`,
    { hint: "Start the node with the configuration and the certificates that it had in its cluster." },
  );
}

/** The member of a crashed daemon is about to exit. Two members must never use the same sockets. */
async function endPredecessor(paths: MemberPaths): Promise<void> {
  const identity = await endKeptProcess(paths.process, { graceMs: STOP_GRACE_MS });
  if (identity !== undefined) {
    throw new BlixardError("DATA_DIRECTORY_LOCKED", `an etcd of an earlier run (pid ${identity.pid}) did not exit`, {
      hint: `End the process with \`kill -9 ${identity.pid}\`.`,
    });
  }
}

async function warnOfSlowDisk(paths: MemberPaths, options: MemberOptions): Promise<void> {
  const { clock, logger } = options;
  const measure = options.measureDisk ?? ((directory: string) => measureFdatasync(directory, clock));
  try {
    const durations = await measure(paths.root);
    if (isSlowDisk(durations)) {
      logger.warn(
        `the disk of ${paths.root} takes ${percentile90(durations).toFixed(1)} ms to sync a write: ` +
          "every change of a VM waits for this disk",
      );
    }
  } catch (cause) {
    throw toDirectoryError(paths.root, cause);
  }
}
