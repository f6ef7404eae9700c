/**
 * Does for commands on macOS and Windows what `ForeignFolder` does on Linux. Node.js cannot open a name below a descriptor
 * there, so each part of a path is checked before it is used. That stops what a guest or an archive can do: they create
 * names only through this class. It does not stop another user of the machine who replaces a name in between.
 */
import type { Stats } from "node:fs";
import { type FileHandle, lstat, mkdir, open, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { bytesOfName } from "#base/file-names.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { refuseEntry } from "./foreign-folder.ts";

/** `ForeignFolder` describes these methods. */
export interface CheckedFolder extends AsyncDisposable {
  at<T>(name: string, work: (path: string) => Promise<T>): Promise<T>;
  atBytes<T>(name: string, work: (path: Buffer) => Promise<T>): Promise<T>;
  openFolder(path: string, createMode?: number): Promise<CheckedFolder>;
  openFile(path: string): Promise<FileHandle>;
  remove(name: string): Promise<void>;
}

/**
 * On Windows, these would name another folder, a drive, a hidden stream, a device, or the file without the last character.
 * Source: "Naming Files, Paths, and Namespaces" in Microsoft's documentation.
 */
const SPECIAL_ON_WINDOWS = /[\\:]|.[. ]$|^(?:con(?:in\$|out\$)?|prn|aux|nul|(?:com|lpt)[\d¹²³]) *(?:\.|$)/i;

export class PathFolder implements CheckedFolder {
  readonly #path: string;

  private constructor(path: string) {
    this.#path = path;
  }

  /** @param root chosen by the user, so links in it are followed */
  static async open(root: string): Promise<PathFolder> {
    if (!(await stat(root)).isDirectory()) throw refuseEntry(root, "is not a folder");
    return new PathFolder(root);
  }

  async at<T>(name: string, work: (path: string) => Promise<T>): Promise<T> {
    const isSpecial = process.platform === "win32" && SPECIAL_ON_WINDOWS.test(name);
    if (name === "" || name === ".." || /[/\0]/.test(name) || isSpecial)
      throw refuseEntry(this.#path, "cannot have an entry with such a name");
    return await work(join(this.#path, name));
  }

  atBytes<T>(name: string, work: (path: Buffer) => Promise<T>): Promise<T> {
    return this.at(name, (path) => work(bytesOfName(path)));
  }

  async openFolder(path: string, createMode?: number): Promise<PathFolder> {
    const [name = "", ...rest] = path.split("/");
    if (createMode !== undefined)
      await this.at(name, (entry) => mkdir(entry, createMode)).catch((error: unknown) => {
        if (systemCodeOf(error) !== "EEXIST") throw error;
      });
    // The user may have named this folder through a link.
    const folder =
      name === "." ? this : new PathFolder(await this.#find(name, "folder", (facts) => facts.isDirectory()));
    return rest.length === 0 ? folder : folder.openFolder(rest.join("/"), createMode);
  }

  async openFile(path: string): Promise<FileHandle> {
    const slash = path.lastIndexOf("/");
    const parent = slash === -1 ? this : await this.openFolder(path.slice(0, slash));
    return open(await parent.#find(path.slice(slash + 1), "plain file", (facts) => facts.isFile()));
  }

  remove(name: string): Promise<void> {
    return this.at(name, (path) => rm(path, { recursive: true, force: true }));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve();
  }

  #find(name: string, kind: string, isKind: (facts: Stats) => boolean): Promise<string> {
    return this.at(name, async (path) => {
      const facts = await lstat(path);
      if (isKind(facts)) return path;
      throw refuseEntry(path, facts.isSymbolicLink() ? "is a symbolic link" : `is not a ${kind}`);
    });
  }
}
