/**
 * The opener: does one task in the folder of a target, whose file system may hang, and answers with a line of JSON. It
 * keeps the folder open until the daemon ends it. It runs as the node's user, and reads only the names of files.
 *
 * The worker has a fixed user, because nodes share folder targets. The node gives it only new or empty folders, because
 * a user who names a target must not change the owner of other people's files.
 */
import { chown, lstat, rmdir, stat, statfs } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { causeChain, toBlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { type ForeignFolder, WRITABLE_BY_OTHERS } from "#process/foreign-folder.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import type { OpenerAnswer, OpenerTask, Opening } from "./folder-access.ts";
import { FOLDER_MODE, openTargetFolder, toTargetError } from "./stores/folder-store.ts";
import { nestedTarget, OWN_NAMES, SYSTEM_FOLDER, TARGET_FILE, targetGone } from "./stores/object-store.ts";

/** The deepest folders of a target are those in `chunks`. */
const FOLDER_LEVELS = 2;

async function refuseTargetAbove(path: string): Promise<void> {
  for (let above = dirname(path); above !== "/"; above = dirname(above)) {
    // The worker reports a folder that cannot be used.
    await using folder = await openTargetFolder(above).catch(() => undefined);
    if (folder !== undefined && (await succeeds(folder.at(TARGET_FILE, (file) => lstat(file)))))
      throw nestedTarget(path, "lies in");
  }
}

async function openPlace(path: string, { user, mayCreate }: Opening): Promise<ForeignFolder> {
  const folder = await openTargetFolder(path, mayCreate ? FOLDER_MODE : undefined).catch((error: unknown) => {
    throw systemCodeOf(error) === "ENOENT" ? targetGone(path) : toTargetError(error, path, user.uid);
  });
  // Unlike a file's attributes, those of a file system come from no cache. So no worker starts on one that hangs.
  await succeeds(folder.at(".", (own) => statfs(own)));
  // A file server may refuse this, and still let the worker write. Otherwise, the worker says what to do.
  if (mayCreate) await succeeds(handOver(folder, user));
  return folder;
}

/** A folder of another user, or one with content, is not ours to give away. */
async function handOver(folder: ForeignFolder, { uid, gid }: JailUser): Promise<void> {
  if ((await folder.at(".", (path) => stat(path))).uid !== 0) return;
  if ((await folder.list()).every((name) => SYSTEM_FOLDER.test(name)))
    await folder.at(".", (path) => chown(path, uid, gid));
}

/** A folder in which others can make links is left alone. */
async function listCopyOfRoot(folder: ForeignFolder): Promise<readonly string[]> {
  const { uid, mode } = await folder.at(".", (path) => stat(path));
  if (uid !== 0 || (mode & WRITABLE_BY_OTHERS) !== 0) return [];
  const names = await folder.list();
  return names.includes(TARGET_FILE) ? names.filter((name) => OWN_NAMES.has(name)) : [];
}

/** The worker cannot remove the folder in which it is jailed. Only `rmdir` is used, so no file can be lost. */
async function removeEmpty(path: string): Promise<boolean> {
  try {
    await using parent = await openTargetFolder(dirname(path));
    await using folder = await parent.openFolder(basename(path));
    const names = await folder.list();
    if (names.some((name) => name === TARGET_FILE || !OWN_NAMES.has(name))) return false;
    await removeFolders(folder, FOLDER_LEVELS);
    await parent.at(basename(path), rmdir);
    return true;
  } catch (error) {
    return systemCodeOf(error) === "ENOENT";
  }
}

async function removeFolders(folder: ForeignFolder, levels: number): Promise<void> {
  for (const name of await folder.list()) {
    await using inner = await folder.openFolder(name);
    if (levels > 1) await removeFolders(inner, levels - 1);
    await folder.at(name, rmdir);
  }
}

/** The garbage collector would close a folder that nothing refers to. */
const kept = new AsyncDisposableStack();

async function perform(task: OpenerTask): Promise<OpenerAnswer> {
  if (task.kind === "remove_empty") return { kind: (await removeEmpty(task.path)) ? "done" : "kept" };
  if (task.kind !== "open") return refuseTargetAbove(task.path).then(() => ({ kind: "done" }));
  const { path, opening } = task;
  const folder = kept.use(await openPlace(path, opening));
  // The worker says what to do if a file server refuses this.
  const copiedNames = opening.mayCreate ? await listCopyOfRoot(folder).catch(() => []) : [];
  return { kind: "opened", descriptor: folder.descriptor, copiedNames: [...copiedNames] };
}

const answer = await perform(JSON.parse(process.argv[2] ?? "") as OpenerTask).catch((error: unknown) => {
  const { code, hint } = toBlixardError(error);
  return { kind: "error", code, chain: causeChain(error), hint };
});
process.stdout.write(`${JSON.stringify(answer)}\n`);
process.stdin.resume().on("end", () => void succeeds(kept.disposeAsync()));
