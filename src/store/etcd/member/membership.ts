/**
 * The data directory says whether this node has a consensus member. The daemon starts the parts of a server while it has
 * one:
 *
 *   none ── acceptInvitation ──► joining ── has served ──► member ── removed from the cluster ──► removed
 *     ▲                                                                                             │
 *     └────────────────────────────────── retireMember ─────────────────────────────────────────────┘
 *
 * Every step can be repeated after a crash.
 */
import { randomBytes } from "node:crypto";
import { copyFile, mkdir, readdir, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { unlessMissing } from "#base/system-error.ts";
import type { MemberInvitation, PeerMember } from "#model/cluster/consensus.ts";
import {
  ensureMemberDirectory,
  isMarkedRemoved,
  markRemoved,
  type MemberFile,
  type MemberPaths,
  memberPathsIn,
  moveMemberDirectory,
  readMemberFile,
  toDirectoryError,
  writeMemberFile,
} from "./member-files.ts";

/** `joining`: it may have no vote yet. `removed`: its cluster continues without it, and its data is useless. */
export type Membership = "none" | "joining" | "member" | "removed";

/** @throws BlixardError DATA_DIRECTORY_CORRUPT, DATA_DIRECTORY_UNUSABLE */
export async function readMembership(dataDir: string): Promise<Membership> {
  const paths = memberPathsIn(dataDir);
  if (await isMarkedRemoved(paths)) return "removed";
  const member = await readMemberFile(paths);
  if (member === undefined) return "none";
  return member.joins !== undefined && !member.bootstrapped ? "joining" : "member";
}

/**
 * Gives up a member that cannot learn of its removal from the others.
 * @throws BlixardError like `readMembership`, DISK_FULL
 */
export async function giveUpMember(dataDir: string): Promise<void> {
  if ((await readMembership(dataDir)) !== "none") await markRemoved(memberPathsIn(dataDir));
}

/** Undefined if this node has no member, or one that nobody has invited and that has never served. */
export async function readOwnMemberId(dataDir: string): Promise<string | undefined> {
  return (await readMemberFile(memberPathsIn(dataDir)))?.memberId;
}

/**
 * Makes the next supervisor start the member that the cluster has added for this node. Resolves with false if the node
 * already has this member. Data of an earlier member is moved aside, because the cluster has removed it.
 * @throws BlixardError DATA_DIRECTORY_CORRUPT, DATA_DIRECTORY_UNUSABLE, DISK_FULL
 */
export async function acceptInvitation(dataDir: string, invitation: MemberInvitation, nowMs: number): Promise<boolean> {
  const paths = memberPathsIn(dataDir);
  const existing = await readMemberFile(paths);
  const removed = await isMarkedRemoved(paths);
  if (existing !== undefined && !removed && !isSuccessor(existing, invitation)) return false;
  if (removed || existing !== undefined) await retireMember(dataDir, nowMs);
  await ensureMemberDirectory(paths);
  const name = newMemberName();
  await writeMemberFile(paths, {
    name,
    bootstrapped: false,
    openToPeers: true,
    memberId: invitation.memberId,
    joins: nameMembers(invitation, name),
  });
  return true;
}

/** If the ID is unknown, the member was never ready, and its data is kept. */
function isSuccessor({ memberId, bootstrapped }: MemberFile, invitation: MemberInvitation): boolean {
  return memberId === undefined ? !bootstrapped : memberId !== invitation.memberId;
}

/** Members that have never started have no name yet, but etcd needs one for each. */
function nameMembers({ members, peerUrl }: MemberInvitation, ownName: string): readonly PeerMember[] {
  return members.map((member, index) => {
    if (member.peerUrl === peerUrl) return { name: ownName, peerUrl };
    return member.name === "" ? { ...member, name: `unnamed-${index}` } : member;
  });
}

export function newMemberName(): string {
  return `blixard-${randomBytes(8).toString("hex")}`;
}

const RETIRED = "etcd-retired-";

/**
 * The member that this node had last. The cluster may still invite it until its next leader has recorded the removal.
 * Undefined if there was none, or if its files are damaged.
 */
export async function readRetiredMemberId(dataDir: string): Promise<string | undefined> {
  const { root, member } = memberPathsIn(dataDir);
  try {
    const names = await readdir(dirname(root));
    const retired = names.filter((name) => name.startsWith(RETIRED)).toSorted();
    const file = await readMemberFile({ member: join(dirname(root), retired.at(-1) ?? RETIRED, basename(member)) });
    return file?.memberId;
  } catch {
    return undefined;
  }
}

/**
 * Moves the member's data aside, so that this node has no member. Keeps only the newest such copy.
 * @throws BlixardError DATA_DIRECTORY_UNUSABLE, DISK_FULL
 */
export async function retireMember(dataDir: string, nowMs: number): Promise<void> {
  const paths = memberPathsIn(dataDir);
  const { root } = paths;
  const retired = `${RETIRED}${new Date(nowMs).toISOString().replaceAll(":", "")}`;
  try {
    const target = join(dirname(root), retired);
    if (!(await moveMemberDirectory(paths, target))) await emptyMemberDirectory(paths, target);
    const older = (await readdir(dirname(root))).filter((name) => name.startsWith(RETIRED) && name !== retired);
    for (const name of older) await rm(join(dirname(root), name), { recursive: true, force: true });
  } catch (cause) {
    throw toDirectoryError(root, cause);
  }
}

/** The member has a disk of its own. Its data may not fit on the other one, so only its identity is kept. */
async function emptyMemberDirectory(paths: MemberPaths, target: string): Promise<void> {
  await mkdir(target, { recursive: true, mode: 0o700 });
  await unlessMissing(copyFile(paths.member, join(target, basename(paths.member))));
  // The mark of the removal goes last, so that the next start repeats this after a crash.
  for (const path of [paths.data, paths.process, paths.member, paths.removed]) {
    await rm(path, { recursive: true, force: true });
  }
}
