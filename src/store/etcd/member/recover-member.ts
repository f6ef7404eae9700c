/**
 * Recovers a cluster that has lost its quorum or all its members, with this node as the only member. The new data is
 * created beside the old, and replaces it only when it is complete and was started once. The old data is kept.
 *
 *   etcd/ ──copy, or a snapshot──► recovery/etcd/ ──complete──► recovery/complete
 *   etcd/ ──► etcd-before-recovery-<time>/          recovery/etcd/ ──► etcd/
 *
 * If `etcd/` is a disk of its own, the second line copies instead. If the process crashes there,
 * `finishRecovery` completes it at the next start of the node.
 */
import { constants } from "node:fs";
import { cp, lstat, mkdir, readdir, realpath, rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { syncFile } from "#process/durable-file.ts";
import { endKeptProcess } from "#process/keeper/kept-process.ts";
import { kindPrefix, STORE_PREFIX } from "../../kv/keys.ts";
import type { KeyValueStore } from "../../kv/key-value-store.ts";
import { createEtcdConnection } from "../client/connection.ts";
import { createEtcdKeyValueStore } from "../client/etcd-key-value-store.ts";
import {
  memberPathsIn,
  moveMemberDirectory,
  readMemberFile,
  toDirectoryError,
  writeMemberFile,
} from "./member-files.ts";
import { createEtcdSupervisor, type EtcdSupervisorOptions } from "./supervisor.ts";

export interface RecoverMemberOptions extends Pick<
  EtcdSupervisorOptions,
  "etcdPath" | "tools" | "dataDir" | "runDir" | "clock" | "random" | "logger"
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
    options.logger.info(`the snapshot needs a new member: ${toBlixardError(error).message}`);
    await options.onNewMember();
    await rm(workDir, { recursive: true, force: true });
    await serveOnce(recovered, false);
  }
}

/** Returns whether the member was open for others to join. The copy is not. */
async function copyOwnMember(dataDir: string, workDir: string): Promise<boolean> {
  const own = memberPathsIn(dataDir);
  const work = memberPathsIn(workDir);
  const member = await readMemberFile(own);
  if (member?.bootstrapped !== true) {
    throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `there is no consensus member's data in ${dataDir}`, {
      hint: "Run this on a node that was a server, or restore a snapshot with --snapshot.",
    });
  }
  // The member of a daemon that has just died may still be writing.
  await endKeptProcess(own.process, { graceMs: END_GRACE_MS });
  await mkdir(workDir, { recursive: true, mode: 0o700 });
  await copyContent(own.root, work.root);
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
  const own = memberPathsIn(dataDir);
  const work = memberPathsIn(workDir);
  if (!(await succeeds(stat(join(workDir, COMPLETE))))) return undefined;
  let kept: string | undefined;
  try {
    if (await succeeds(stat(work.root))) {
      if (await succeeds(stat(own.root))) {
        kept = join(dataDir, `etcd-before-recovery-${new Date(nowMs).toISOString().replaceAll(":", "")}`);
      }
      if (kept === undefined || (await moveMemberDirectory(own, kept))) await rename(work.root, own.root);
      else await replaceContent(own.root, workDir, kept);
    }
    // The mark goes first, because a part of the recovered data must never count as complete.
    await rm(join(workDir, COMPLETE));
    await rm(workDir, { recursive: true });
  } catch (cause) {
    throw toDirectoryError(workDir, cause);
  }
  return kept;
}

/** Replaces the content of a folder that cannot be moved. It can be repeated after a crash. */
async function replaceContent(root: string, workDir: string, kept: string): Promise<void> {
  const copying = join(workDir, "copying");
  const old = join(workDir, "old");
  if (!(await succeeds(stat(old)))) {
    await rm(copying, { recursive: true, force: true });
    await copyContent(root, copying);
    await rename(copying, old);
    await syncFile(workDir);
  }
  for (const name of await contentOf(root)) await rm(join(root, name), { recursive: true });
  await copyContent(memberPathsIn(workDir).root, root);
  await rename(old, kept);
}

/** The folder itself is not copied, because the copy of a link would be the same data. */
async function copyContent(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true, mode: 0o700 });
  for (const name of await contentOf(from)) {
    const target = join(to, name);
    const source = await realpath(join(from, name));
    await cp(source, target, { recursive: true, filter: requirePlain, mode: constants.COPYFILE_FICLONE });
    const inner = (await stat(target)).isDirectory() ? await readdir(target, { recursive: true }) : [];
    for (const path of ["", ...inner]) await syncFile(join(target, path));
  }
  await syncFile(to);
}

/** The member could have made a link to a file that only root may read. */
async function requirePlain(path: string): Promise<boolean> {
  const found = await lstat(path);
  if (found.isFile() || found.isDirectory()) return true;
  throw new BlixardError("DATA_DIRECTORY_CORRUPT", `${path} is neither a plain file nor a folder`, {
    hint: "The store makes no such files. Remove it, or replace it by its content.",
  });
}

/** `lost+found` belongs to the file system, and only root may read it. */
async function contentOf(directory: string): Promise<readonly string[]> {
  return (await readdir(directory)).filter((name) => name !== "lost+found");
}
