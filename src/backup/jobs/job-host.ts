/** Declares what a job needs of its node. A jailed worker sees none of it, so the daemon provides all of it. */
import { hash } from "node:crypto";
import { readlinkSync } from "node:fs";
import { open, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { syncDirectory } from "#process/durable-file.ts";
import { isAlive, type ProcessIdentity, readBootId, readIdentity } from "#process/identity.ts";

export type HostProcess = Omit<ProcessIdentity, "bootId">;

export interface LockHolder extends HostProcess {
  /** Equal for processes whose nodes see each other's PIDs. */
  readonly machine: string;
}

export interface PartFile extends AsyncDisposable {
  readonly fd: number;
}

export interface NewPartFile extends PartFile {
  /** Only now does the file get its name. */
  commit(): Promise<void>;
}

export interface JobHost {
  readonly holder: LockHolder;
  isRunning(other: HostProcess): Promise<boolean>;
  openFile(path: string): Promise<PartFile>;
  createFile(path: string): Promise<NewPartFile>;
  /** The path by which the job reaches that socket. */
  findSocket(path: string): string;
}

export function holderOf({ pid, startTicks }: HostProcess): LockHolder {
  const machine = hash("sha256", `${readBootId()} ${readlinkSync("/proc/self/ns/pid")} ${process.getuid?.()}`);
  return { machine: machine.slice(0, 16), pid, startTicks };
}

/** The host for a process outside the jail. */
export const ownHost: JobHost = {
  get holder() {
    return holderOf(readIdentity(process.pid) ?? { pid: process.pid, startTicks: 0 });
  },
  isRunning: async (other) => isAlive({ ...other, bootId: readBootId() }),
  openFile: (path) => open(path, "r"),
  async createFile(path) {
    const partial = `${path}.partial`;
    await rm(partial, { force: true });
    const file = await open(partial, "wx", 0o600);
    return {
      fd: file.fd,
      async commit() {
        await file.sync();
        await rename(partial, path);
        await syncDirectory(dirname(path));
      },
      async [Symbol.asyncDispose]() {
        await using _ = file;
        await rm(partial, { force: true });
      },
    };
  },
  findSocket: (path) => path,
};
