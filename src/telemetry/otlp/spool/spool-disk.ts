/** Disk operations of a spool. This is a port, so that tests can make each of them fail. */
import { mkdir, readdir, readFile, rm, rmdir, writeFile } from "node:fs/promises";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";

export interface SpoolDisk {
  /** Also creates parent directories. Only the node's user has access. */
  makeDirectory(path: string): Promise<void>;
  /** Names in a directory. Empty if it does not exist. */
  list(path: string): Promise<readonly string[]>;
  /** Creates a file. If this fails, a part of it may remain. */
  write(path: string, bytes: Uint8Array): Promise<void>;
  read(path: string): Promise<Buffer>;
  /** It is not an error if the file does not exist. */
  remove(path: string): Promise<void>;
  /** Keeps the directory if it is not empty. */
  removeDirectory(path: string): Promise<void>;
}

const DIRECTORY_MODE = 0o700;
const FILE_MODE = 0o600;

export const systemDisk: SpoolDisk = {
  async makeDirectory(path) {
    await mkdir(path, { recursive: true, mode: DIRECTORY_MODE });
  },
  list: async (path) => (await unlessMissing(readdir(path))) ?? [],
  write: (path, bytes) => writeFile(path, bytes, { mode: FILE_MODE }),
  read: (path) => readFile(path),
  remove: (path) => rm(path, { force: true }),
  async removeDirectory(path) {
    try {
      await rmdir(path);
    } catch (error) {
      if (!["ENOENT", "ENOTEMPTY", "EEXIST"].includes(systemCodeOf(error) ?? "")) throw error;
    }
  },
};
