/**
 * Runs this node's etcd process for as long as the node is a server. The daemon starts it before everything that needs the
 * store, and stops it last. `prepare-member.ts` has the start itself, `keep-member.ts` what follows.
 *
 * The first server's member restarts once, before it gets its first peer. etcd opens its listeners and reads its timers
 * only at its start, and the listener's certificate comes from the store. It is the only voter then, so no quorum is at
 * risk.
 */
import { join } from "node:path";
import { type EtcdEndpoint, unixEndpoint } from "../client/endpoint.ts";
import { CLIENT_SOCKET_NAME } from "./etcd-arguments.ts";
import { formatEtcdVersion } from "#model/cluster/etcd-version.ts";
import { type KeepMemberOptions, keepMember, type KeptMember, type MemberState, notRunning } from "./keep-member.ts";
import { type MemberOptions, prepareMember, type PreparedMember } from "./prepare-member.ts";

export interface EtcdSupervisorOptions extends MemberOptions, KeepMemberOptions {}

export interface EtcdSupervisor extends AsyncDisposable {
  /**
   * Resolves when the member is ready. After an error, no process is left. A joining member is ready when it can vote.
   * @throws BlixardError TOOL_MISSING, TOOL_TOO_OLD, DATA_DIRECTORY_CORRUPT, DATA_DIRECTORY_UNUSABLE, DISK_FULL,
   * VERSION_UNSUPPORTED, STORE_UNAVAILABLE, CANCELLED
   */
  start(signal?: AbortSignal): Promise<void>;
  /**
   * Allows others to join. Restarts the member if it does not listen for peers yet.
   * @throws BlixardError CONFIG_INVALID without `peers`; STORE_UNAVAILABLE, then retry
   */
  openToPeers(): Promise<void>;
  /** Returns whether its peers' certificate authorities were replaced since it started, when it read them. */
  hasOldAuthorities(): Promise<boolean>;
  /** Restarts the member. Resolves when it is ready. @throws BlixardError STORE_UNAVAILABLE; restarting continues */
  restart(): Promise<void>;
  /** Sends SIGTERM and, after 5 s, SIGKILL. */
  stop(): Promise<void>;
  readonly state: MemberState;
  /** Address for clients. Known from the beginning. */
  readonly endpoint: EtcdEndpoint;
  /** Undefined while no process runs. */
  readonly pid: number | undefined;
}

export function createEtcdSupervisor(options: EtcdSupervisorOptions): EtcdSupervisor {
  const socketPath = join(options.runDir, CLIENT_SOCKET_NAME);
  const endpoint = unixEndpoint(socketPath);
  const stopping = new AbortController();
  let isStarting = false;
  let member: PreparedMember | undefined;
  let kept: KeptMember | undefined;

  async function start(signal: AbortSignal = stopping.signal): Promise<void> {
    isStarting = true;
    try {
      member = await prepareMember(options, endpoint);
      const running = await member.launch(AbortSignal.any([signal, stopping.signal]));
      const etcd = `etcd ${formatEtcdVersion(running.version)}, pid ${running.child.pid}`;
      options.logger.info(`the consensus member is ready: ${etcd}`);
      kept = keepMember(member, running, socketPath, options);
    } catch (error) {
      member?.close();
      throw error;
    } finally {
      isStarting = false;
    }
  }

  async function openToPeers(): Promise<void> {
    if (member === undefined || kept?.isRunning !== true) throw notRunning();
    if (await member.openToPeers()) {
      options.logger.info("the consensus member restarts to listen for other members");
      await kept.restart();
    }
  }

  async function restart(): Promise<void> {
    if (kept === undefined) throw notRunning();
    await kept.restart();
  }

  async function stop(): Promise<void> {
    stopping.abort();
    await kept?.stop();
    member?.close();
  }

  return {
    start,
    openToPeers,
    hasOldAuthorities: async () => (await member?.hasOldAuthorities()) ?? false,
    restart,
    stop,
    get state(): MemberState {
      return kept?.state ?? { kind: isStarting ? "starting" : "stopped" };
    },
    endpoint,
    get pid() {
      return kept?.pid;
    },
    [Symbol.asyncDispose]: stop,
  };
}
