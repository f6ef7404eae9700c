/**
 * Recovers a cluster that has lost its quorum or all its members, with this node as the only member. The new data is
 * created beside the old, and replaces it only when it is complete and was started once. The old data is kept.
 *
 *   etcd/ ──copy, or a snapshot──► recovery/etcd/ ──complete──► recovery/complete
 *   etcd/ ──► etcd-before-recovery-<time>/          recovery/etcd/ ──► etcd/
 *
 * If the process crashes at the second line, `finishRecovery` completes it at the next start of the node.
 */
import { constants } from "node:fs";
import { cp, mkdir, rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { kindPrefix, STORE_PREFIX } from "../../kv/keys.ts";
import type { KeyValueStore } from "../../kv/key-value-store.ts";
import { createEtcdConnection } from "../client/connection.ts";
import { createEtcdKeyValueStore } from "../client/etcd-key-value-store.ts";
import { memberPathsIn, readMemberFile, readProcessFile, toDirectoryError, writeMemberFile } from "./member-files.ts";
import { createEtcdSupervisor, type EtcdSupervisorOptions } from "./supervisor.ts";

export interface RecoverMemberOptions extends Pick<
  EtcdSupervisorOptions,
  "etcdPath" | "dataDir" | "runDir" | "clock" | "random" | "logger"
> {
  readonly signal: AbortSignal;
  /** Fills the empty store. Undefined: uses this node's own data, ignoring the other members. */
  readonly fill: ((store: KeyValueStore) => Promise<void>) | undefined;
  /** Called before a new member is created, because this node has none whose data can be used. May throw to refuse. */
  readonly onNewMember: () => Promise<void>;
  /** Checks the recovered store before it replaces the old one. */
  readonly inspect: (store: KeyValueStore) => Promise<void>;
}

const END_GRACE_MS = 5000;
const COMPLETE = "complete";

/**
 * The node must not be running. Resolves with the new path of the old data. Undefined if there was none.
 * @throws BlixardError DATA_DIRECTORY_CORRUPT, DISK_FULL, STORE_UNAVAILABLE, …; then nothing was changed
 */
export async function recoverMember(options: RecoverMemberOptions): Promise<string | undefined> {
  const { dataDir, clock } = options;
  const workDir = join(dataDir, "recovery");
  // If an earlier one was interrupted, its result may be the only data in place.
  await finishRecovery(dataDir, clock.now());
  await rm(workDir, { recursive: true, force: true });
  try {
    await createRecoveredMember(options, workDir);
    await writeFile(join(workDir, COMPLETE), "", { flush: true });
  } catch (error) {
    await rm(workDir, { recursive: true, force: true });
    throw error instanceof BlixardError ? error : toDirectoryError(memberPathsIn(dataDir).root, error);
  }
  return await finishRecovery(dataDir, clock.now());
}

/**
 * A snapshot, too, replaces the content of this node's own member, if it has one: the other members contact it and learn
 * that they were removed. They would continue without a new member, and VMs would run twice.
 */
async function createRecoveredMember(options: RecoverMemberOptions, workDir: string): Promise<void> {
  const recovered = { ...options, dataDir: workDir };
  try {
    const openToPeers = await copyOwnMember(options.dataDir, workDir);
    await serveOnce(recovered, true);
    const work = memberPathsIn(workDir);
    const member = await readMemberFile(work);
    if (member !== undefined) await writeMemberFile(work, { ...member, openToPeers });
  } catch (error) {
    if (options.fill === undefined || options.signal.aborted) throw error;
    // Its own data is missing or damaged.
    await options.onNewMember();
    await rm(workDir, { recursive: true, force: true });
    await serveOnce(recovered, false);
  }
}

/** Whether others could join the member. */
async function copyOwnMember(dataDir: string, workDir: string): Promise<boolean> {
  const [own, work] = [memberPathsIn(dataDir), memberPathsIn(workDir)];
  const member = await readMemberFile(own);
  if (member?.bootstrapped !== true) {
    throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `there is no consensus member's data in ${dataDir}`, {
      hint: "Run this on a node that was a server, or restore a snapshot with --snapshot.",
    });
  }
  // The member of a daemon that has just died may still be writing.
  const running = await readProcessFile(own);
  if (running !== undefined) await endProcess(running, { graceMs: END_GRACE_MS });
  await mkdir(workDir, { recursive: true, mode: 0o700 });
  await cp(own.root, work.root, { recursive: true, mode: constants.COPYFILE_FICLONE });
  await rm(work.process, { force: true });
  await rm(work.removed, { force: true });
  await writeMemberFile(work, { ...member, openToPeers: false, joins: undefined });
  return member.openToPeers;
}

async function serveOnce(options: RecoverMemberOptions, forceNewCluster: boolean): Promise<void> {
  const { clock, random, signal } = options;
  await mkdir(options.dataDir, { recursive: true, mode: 0o700 });
  await using supervisor = createEtcdSupervisor({ ...options, forceNewCluster });
  await supervisor.start(signal);
  const connection = createEtcdConnection({ endpoints: [supervisor.endpoint] });
  const store = createEtcdKeyValueStore({ connection, clock, random });
  try {
    // Records about members, leaders and live nodes are no longer valid.
    const outdated =
      options.fill === undefined
        ? (["servers", "members", "leadership", "live"] as const).map(kindPrefix)
        : [STORE_PREFIX];
    await store.transact({ compare: [], success: outdated.map((prefix) => ({ kind: "deletePrefix", prefix })) });
    await options.fill?.(store);
    await options.inspect(store);
  } finally {
    await store.close();
  }
}

/**
 * Completes an interrupted recovery. Does nothing if no recovered data is complete.
 * @throws BlixardError DATA_DIRECTORY_UNUSABLE
 */
export async function finishRecovery(dataDir: string, nowMs: number): Promise<string | undefined> {
  const workDir = join(dataDir, "recovery");
  const [own, work] = [memberPathsIn(dataDir), memberPathsIn(workDir)];
  if (!(await succeeds(stat(join(workDir, COMPLETE))))) return undefined;
  let kept: string | undefined;
  try {
    if (await succeeds(stat(work.root))) {
      if (await succeeds(stat(own.root))) {
        kept = join(dataDir, `etcd-before-recovery-${new Date(nowMs).toISOString().replaceAll(":", "")}`);
        await rename(own.root, kept);
      }
      await rename(work.root, own.root);
    }
    await rm(workDir, { recursive: true });
  } catch (cause) {
    throw toDirectoryError(workDir, cause);
  }
  return kept;
}
