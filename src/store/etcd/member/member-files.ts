/**
 * Files of a supervised member, in addition to etcd's own data:
 *
 *   <dataDir>/etcd/           0700
 *     data/                   etcd's --data-dir
 *     member.json             its name, its cluster, and the last etcd that has served the data
 *     process.json            who ran last, to end what a crashed daemon left behind
 *     etcd.log, etcd.log.1    its log, capped
 *     erased-revision         its files have no history up to this revision (`erase-history.ts`)
 *     removed                 it was removed from its cluster: never start it again
 */
import { lstat, mkdir, readdir, readFile, rename } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { parseJson } from "#base/json.ts";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { toStorageError } from "#process/storage-error.ts";
import { REPAIR_HINT } from "./etcd-failure.ts";
import {
  canJoin,
  type EtcdVersion,
  formatEtcdVersion,
  isOlderMinor,
  parseEtcdVersion,
} from "#model/cluster/etcd-version.ts";

export type MemberPaths = ReturnType<typeof memberPathsIn>;

const memberFile = z.object({
  name: z.string().check(z.regex(/^[a-z0-9-]{1,64}$/)),
  /** The last etcd that has served the data. Absent before it was ready. */
  etcdVersion: z.optional(z.pipe(z.string(), z.transform(parseEtcdVersion))),
  /** It was ready at least once, so its log must exist. */
  bootstrapped: z.boolean(),
  /** Others can join or have joined, so it listens for peers over TCP. */
  openToPeers: z.boolean(),
  /** The ID that the cluster has given it, in hex. Absent before it was ready. */
  memberId: z.optional(z.string()),
  /** All members of the cluster that it was invited to, including itself. Absent if it started its own cluster. */
  joins: z.optional(z.readonly(z.array(z.object({ name: z.string(), peerUrl: z.string() })))),
});
export type MemberFile = Readonly<z.output<typeof memberFile>>;

export function memberPathsIn(dataDir: string) {
  const root = join(dataDir, "etcd");
  return {
    root,
    data: join(root, "data"),
    writeAheadLog: join(root, "data", "member", "wal"),
    erased: join(root, "erased-revision"),
    log: join(root, "etcd.log"),
    member: join(root, "member.json"),
    process: join(root, "process.json"),
    removed: join(root, "removed"),
  };
}

/** @throws BlixardError DATA_DIRECTORY_UNUSABLE, DISK_FULL */
export async function ensureMemberDirectory(paths: MemberPaths): Promise<void> {
  try {
    await mkdir(paths.data, { recursive: true, mode: 0o700 });
  } catch (cause) {
    throw toDirectoryError(paths.root, cause);
  }
}

/**
 * False if the folder must stay, because it gives the member a disk of its own: it is a mount point or a link.
 * @throws file system errors
 */
export async function moveMemberDirectory({ root }: MemberPaths, target: string): Promise<boolean> {
  if ((await lstat(root)).isSymbolicLink()) return false;
  try {
    await rename(root, target);
    return true;
  } catch (error) {
    if (systemCodeOf(error) !== "EBUSY") throw error;
    return false;
  }
}

export async function writeMemberFile(paths: MemberPaths, member: MemberFile): Promise<void> {
  const { etcdVersion, ...rest } = member;
  const record = { ...rest, etcdVersion: etcdVersion && formatEtcdVersion(etcdVersion) };
  await replaceDurableFile(paths.member, `${JSON.stringify(record)}\n`);
}

/** Undefined if this node has no member. @throws BlixardError DATA_DIRECTORY_CORRUPT, DATA_DIRECTORY_UNUSABLE */
export async function readMemberFile(paths: Pick<MemberPaths, "member">): Promise<MemberFile | undefined> {
  const text = await readOptional(paths.member);
  const refuse = (problem: string): BlixardError =>
    new BlixardError("DATA_DIRECTORY_CORRUPT", `${paths.member} is damaged: ${problem}`, { hint: REPAIR_HINT });
  return text === undefined ? undefined : parseJson(memberFile, text, refuse);
}

/**
 * Without its log, etcd treats a data directory as new and starts with no data, or only a part. @throws BlixardError
 * DATA_DIRECTORY_CORRUPT if a member that was ready before has lost its log
 */
export async function checkLogPresent(paths: MemberPaths, member: MemberFile): Promise<void> {
  if (!member.bootstrapped) return;
  const folder = paths.writeAheadLog;
  const names = await readdir(folder).catch(() => []);
  if (names.some((name) => name.endsWith(".wal"))) return;
  throw new BlixardError("DATA_DIRECTORY_CORRUPT", `the store's write-ahead log is missing (${folder})`, {
    hint: REPAIR_HINT,
  });
}

/** @throws BlixardError TOOL_TOO_OLD after a downgrade; VERSION_UNSUPPORTED after an upgrade that skips a minor version */
export function checkVersionFits({ etcdVersion: last }: MemberFile, version: EtcdVersion): void {
  if (last === undefined || canJoin(version, last)) return;
  const { major, minor } = last;
  const message = `the node's store was written by etcd ${formatEtcdVersion(last)}, and this is etcd ${formatEtcdVersion(version)}`;
  if (isOlderMinor(version, last)) {
    throw new BlixardError("TOOL_TOO_OLD", message, {
      hint: `Install etcd ${major}.${minor} again, or set store.etcd_binary.`,
    });
  }
  throw new BlixardError("VERSION_UNSUPPORTED", message, {
    hint: `An upgrade cannot skip a minor version. Run all servers with etcd ${major}.${minor + 1} first.`,
  });
}

export async function isMarkedRemoved(paths: MemberPaths): Promise<boolean> {
  return (await readOptional(paths.removed)) !== undefined;
}

export async function markRemoved(paths: MemberPaths): Promise<void> {
  await replaceDurableFile(paths.removed, "{}\n");
}

async function readOptional(path: string): Promise<string | undefined> {
  try {
    return await unlessMissing(readFile(path, "utf8"));
  } catch (error) {
    throw toDirectoryError(path, error);
  }
}

/** Works like `toStorageError`, but a file instead of a directory (or the reverse) means a damaged store. */
export function toDirectoryError(path: string, cause: unknown): BlixardError {
  const code = systemCodeOf(cause);
  if (code === "EEXIST" || code === "ENOTDIR" || code === "EISDIR") {
    return new BlixardError("DATA_DIRECTORY_CORRUPT", `${path} is not a store directory`, { cause, hint: REPAIR_HINT });
  }
  return toStorageError(cause, path);
}
