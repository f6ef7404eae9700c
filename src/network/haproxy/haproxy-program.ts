/** Runs HAProxy in the jail, as a program of the keeper. It can write no file, and gets its runtime socket from us. */
import { chownSync, rmSync, statSync, symlinkSync } from "node:fs";
import { join, relative } from "node:path";
import { listenAtPath } from "#process/child-listener.ts";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { findTool, type FindToolOptions, LIBRARY_FOLDER } from "#process/find-tool.ts";
import { type JailRules, jailProgram } from "#process/jail/jail.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import type { ProgramProcess, StartProcess } from "#process/keeper/kept-program.ts";
import { makeProgramDirectory, planProgramRules } from "#process/keeper/program-directory.ts";
import { askHaproxy } from "./runtime-socket.ts";

export interface HaproxyLaunch {
  /** The folder of this process. */
  readonly dir: string;
  readonly configuration: string;
  /** The texts of further files, by the names that the configuration uses. */
  readonly files?: ReadonlyMap<string, string>;
  /** Files that end with `.pem` go into this folder, which is in memory. Each launch empties it first. */
  readonly keyDir?: string;
  readonly user: JailUser;
  readonly rules: Pick<JailRules, "network" | "opensHostPorts" | "limits">;
  readonly tools: FindToolOptions;
  /** The new process shares the listening sockets of this one, so no client is refused in between. */
  readonly previous?: Pick<ProgramProcess, "dir"> | undefined;
  /** They get the numbers from 4 on. */
  readonly descriptors?: readonly number[];
}

/** Every configuration has this line in its section `global`. */
export const RUNTIME_SOCKET_LINE = "stats socket fd@3 level admin expose-fd listeners";

const CONFIGURATION_NAME = "haproxy.cfg";

export function runtimeSocketOf({ dir }: Pick<ProgramProcess, "dir">): string {
  return join(dir, "socket");
}

/** The keeper's `probe`. HAProxy answers only after it has opened its ports and given up its rights. */
export function probeHaproxy(process: ProgramProcess, signal: AbortSignal): Promise<unknown> {
  return askHaproxy(runtimeSocketOf(process), "show version", signal);
}

/** Changes when the package of HAProxy or of OpenSSL is upgraded. @throws BlixardError TOOL_MISSING */
export function readHaproxyVersion(tools: FindToolOptions): string {
  const program = findTool("haproxy", tools);
  const files = [program, join(program, "../../lib", LIBRARY_FOLDER, "libssl.so.3")];
  const found = files.flatMap((path) => statSync(path, { throwIfNoEntry: false }) ?? []);
  return found.map(({ size, mtimeMs }) => `${size} ${mtimeMs}`).join(" ");
}

/** Starts the process before it waits for anything. */
export function startHaproxy(start: StartProcess, launch: HaproxyLaunch): Promise<ProgramProcess> {
  const command = prepareHaproxy(launch);
  const { descriptors = [] } = launch;
  return listenAtPath(runtimeSocketOf(launch), (socket) => start({ ...command, extra: [socket, ...descriptors] }));
}

/** Writes the files, and returns the command that reads them. */
export function prepareHaproxy({ dir, configuration, files, keyDir, user, rules, tools, previous }: HaproxyLaunch) {
  if (keyDir !== undefined) {
    rmSync(keyDir, { recursive: true, force: true });
    makeProgramDirectory(keyDir, user.gid);
  }
  for (const [name, text] of new Map(files).set(CONFIGURATION_NAME, configuration)) {
    const isKey = keyDir !== undefined && name.endsWith(".pem");
    const path = join(isKey ? keyDir : dir, name);
    replaceVolatileFileSync(path, text, 0o640);
    chownSync(path, -1, user.gid);
    if (isKey) symlinkSync(path, join(dir, name));
  }
  const sockets = previous === undefined ? [] : [runtimeSocketOf(previous)];
  const reads = [dir, ...(keyDir === undefined ? [] : [keyDir]), ...sockets];
  const limits = [...planProgramRules(user, dir).limits, ...(rules.limits ?? [])];
  return {
    ...jailProgram(findTool("haproxy", tools), { ...rules, user, limits, reads }, tools),
    args: ["-db", "-C", dir, "-f", CONFIGURATION_NAME, ...sockets.flatMap((path) => ["-x", relative(dir, path)])],
  };
}
