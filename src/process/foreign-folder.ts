/**
 * The one way to use a folder in which somebody else can make names: a guest, a VM's user, or other users of a share.
 *
 * Checking a path and then using it is not enough, because a name can become a link in between. So each step opens one
 * name below a descriptor, without following it. Node.js has no `openat`, and `/proc/self/fd/N/name` does the same.
 *
 * No program can tell who made a link in a path that a user types. So `vm cp` leaves out links that lead out of a copy
 * from a guest, unless it gets `--all-links`.
 */
import { constants, type Stats } from "node:fs";
import { type FileHandle, mkdir, open, readdir, rmdir, unlink } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { bytesOfName } from "#base/file-names.ts";
import { systemCodeOf } from "#base/system-error.ts";

/** Refers to a file without opening it, so a pipe does not block and a device does nothing. Node.js has no name for it. */
export const O_PATH = 0o10000000;

export const WRITABLE_BY_OTHERS = 0o022;
const MAXIMUM_DEPTH = 2048;

/**
 * Paths are relative, and have no `..`. Methods throw BlixardError FILE_UNUSABLE for a link or a wrong kind of file, and
 * errors of the file system, such as ENOENT.
 */
export class ForeignFolder implements AsyncDisposable {
  /** Only messages use this name. */
  readonly name: string;
  readonly #handle: FileHandle;

  private constructor(name: string, handle: FileHandle) {
    this.name = name;
    this.#handle = handle;
  }

  /** The rules of the jail take this as `openFolder`. */
  get descriptor(): number {
    return this.#handle.fd;
  }

  /** @param root chosen by the node or by the user of a command, so links in it are followed */
  static async open(root: string): Promise<ForeignFolder> {
    return new ForeignFolder(root, await open(root, O_PATH | constants.O_DIRECTORY));
  }

  /** @param createMode with it, missing folders are created */
  static async below(root: string, path: string, createMode?: number): Promise<ForeignFolder> {
    await using folder = await ForeignFolder.open(root);
    return await folder.openFolder(path, createMode);
  }

  /**
   * Calls `work` with a path of one entry, or with "." of the folder itself. For an entry, use only calls that never follow
   * a link at the end of a path: lstat, readlink, mkdir, symlink, rename, unlink, and open with "wx".
   */
  async at<T>(name: string, work: (path: string) => Promise<T>): Promise<T> {
    if (name === "" || name === ".." || /[/\0]/.test(name))
      throw refuseEntry(this.name, "has no entry with such a name");
    const path = `/proc/self/fd/${this.#handle.fd}/${name}`;
    try {
      return await work(path);
    } catch (error) {
      // The number of a descriptor means nothing to a reader.
      if (error instanceof Error) {
        error.message = error.message.replaceAll(path, () => join(this.name, name));
        if ("path" in error && error.path === path) error.path = join(this.name, name);
      }
      throw error;
    }
  }

  /** Like `at`, for a name that may not be UTF-8 (`base/file-names.ts`). */
  atBytes<T>(name: string, work: (path: Buffer) => Promise<T>): Promise<T> {
    return this.at(name, (path) => work(bytesOfName(path)));
  }

  /** @param createMode with it, missing folders are created */
  async openFolder(path: string, createMode?: number): Promise<ForeignFolder> {
    const [name = "", ...rest] = path.split("/");
    const handle = await this.#find(name, "folder", (facts) => facts.isDirectory()).catch(async (error: unknown) => {
      if (createMode === undefined || systemCodeOf(error) !== "ENOENT") throw error;
      await this.atBytes(name, (entry) => mkdir(entry, createMode)).catch(unless("EEXIST"));
      return this.#find(name, "folder", (facts) => facts.isDirectory());
    });
    const folder = new ForeignFolder(join(this.name, name), handle);
    if (rest.length === 0) return folder;
    await using parent = folder;
    return await parent.openFolder(rest.join("/"), createMode);
  }

  /** Opens a plain file for reading. To write, create a new file and rename it. */
  async openFile(path: string): Promise<FileHandle> {
    await using found = await this.#findBelow(path, "plain file", (facts) => facts.isFile());
    return await open(`/proc/self/fd/${found.fd}`, "r").catch((error: unknown) => {
      if (error instanceof Error) error.message = error.message.replace(/\/proc[^']*/, () => join(this.name, path));
      throw error;
    });
  }

  /** Connect to it through `/proc/self/fd`. */
  findSocket(path: string): Promise<FileHandle> {
    return this.#findBelow(path, "socket", (facts) => facts.isSocket());
  }

  /** Removes an entry with all that it contains. `rm` walks by paths, and so could be led outside. Idempotent. */
  remove(name: string): Promise<void> {
    return this.atBytes(name, (path) => removeEntry(path, 0));
  }

  list(): Promise<string[]> {
    return this.at(".", (path) => readdir(path));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#handle.close();
  }

  async #findBelow(path: string, kind: string, isKind: (facts: Stats) => boolean): Promise<FileHandle> {
    const slash = path.lastIndexOf("/");
    if (slash === -1) return this.#find(path, kind, isKind);
    await using parent = await this.openFolder(path.slice(0, slash));
    return await parent.#find(path.slice(slash + 1), kind, isKind);
  }

  async #find(name: string, kind: string, isKind: (facts: Stats) => boolean): Promise<FileHandle> {
    const shown = join(this.name, name);
    // Only a request for a folder makes the kernel mount an automatic mount point.
    const flags = O_PATH | constants.O_NOFOLLOW;
    if (kind === "folder") {
      const folder = await this.atBytes(name, (path) => open(path, flags | constants.O_DIRECTORY)).catch(
        unless("ENOTDIR"),
      );
      if (folder !== undefined) return folder;
    }
    const handle = await this.atBytes(name, (path) => open(path, flags));
    try {
      const facts = await handle.stat();
      if (facts.isSymbolicLink()) throw refuseEntry(shown, "is a symbolic link");
      if (!isKind(facts)) throw refuseEntry(shown, `is not a ${kind}`);
      if (!facts.isDirectory() && facts.nlink > 1 && !(await this.#isOwnLink(facts)))
        throw refuseEntry(shown, "is a hard link that another user may have made");
      return handle;
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  /** Tools that copy or deduplicate folders make hard links. They are harmless if only the file's owner can make them. */
  async #isOwnLink(file: Stats): Promise<boolean> {
    const { uid, mode } = await this.#handle.stat();
    return uid === file.uid && (mode & WRITABLE_BY_OTHERS) === 0;
  }
}

/** Removes a tree of the node that has foreign folders in it. Idempotent. */
export async function removeTree(path: string): Promise<void> {
  await using parent = await ForeignFolder.open(dirname(path)).catch(unless("ENOENT"));
  await parent?.remove(basename(path));
}

/** Names are bytes here, because one that is not UTF-8 must not keep its folder for ever. */
async function removeEntry(path: Buffer, depth: number): Promise<void> {
  const isFolder = await unlink(path).then(
    () => false,
    (error: unknown) => unless("ENOENT", "EISDIR")(error) ?? systemCodeOf(error) === "EISDIR",
  );
  if (!isFolder) return;
  if (depth > MAXIMUM_DEPTH) throw refuseEntry("a folder", `has more than ${MAXIMUM_DEPTH} levels`);
  await using folder = await open(path, O_PATH | constants.O_NOFOLLOW | constants.O_DIRECTORY).catch(unless("ENOENT"));
  if (folder === undefined) return;
  const inside = Buffer.from(`/proc/self/fd/${folder.fd}/`);
  for (const name of await readdir(inside, "buffer")) await removeEntry(Buffer.concat([inside, name]), depth + 1);
  await rmdir(path).catch(unless("ENOENT"));
}

function unless(...codes: readonly string[]): (error: unknown) => undefined {
  return (error) => {
    if (!codes.includes(systemCodeOf(error) ?? "")) throw error;
    return undefined;
  };
}

export function refuseEntry(path: string, problem: string): BlixardError {
  return new BlixardError("FILE_UNUSABLE", `${path} ${problem}`, {
    hint: "Blixard uses only plain files and folders here, because a link could lead anywhere. Remove it, or use the real path.",
  });
}
