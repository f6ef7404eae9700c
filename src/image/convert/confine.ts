/** Starts programs that read untrusted images: without the node's permissions, and with limits. */
import { dropRights, NOBODY, type UnprivilegedUser } from "#process/drop-rights.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";

export interface Confined {
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
}

/** Address space. */
const MAXIMUM_MEMORY_BYTES = 2 ** 30;
/** Limit for files that they write, whatever the image contains. */
export const MAXIMUM_WRITTEN_BYTES = 65 * 2 ** 30;

/** User of the program. Undefined: the user of the node. */
export function confinedUser({ isRoot }: Confined): UnprivilegedUser | undefined {
  return isRoot ? NOBODY : undefined;
}

export interface CommandLine {
  readonly command: string;
  readonly args: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/** @throws BlixardError TOOL_MISSING */
export function confine(confined: Confined, command: string, args: readonly string[]): CommandLine {
  const rights = dropRights({ user: confinedUser(confined), hasNetwork: false, tools: confined.tools });
  return limited(rights, confined, command, args);
}

/**
 * For a program that creates files of all owners. It has no network, and the same limits. @throws BlixardError
 * TOOL_MISSING
 */
export function confineAsRoot(confined: Confined, command: string, args: readonly string[]): CommandLine {
  const rights = [findTool("unshare", confined.tools), "--ipc", "--uts", "--net", "--"];
  return limited(rights, confined, command, args);
}

function limited(rights: readonly string[], confined: Confined, command: string, args: readonly string[]): CommandLine {
  const limits = [`--as=${MAXIMUM_MEMORY_BYTES}`, `--fsize=${MAXIMUM_WRITTEN_BYTES}`, "--core=0"];
  const [first = command, ...rest] = [
    ...rights,
    findTool("prlimit", confined.tools),
    ...limits,
    "--",
    command,
    ...args,
  ];
  // Otherwise glibc reserves 64 MiB of address space per thread, and the threads of qemu-img reach the limit.
  return { command: first, args: rest, environment: { PATH: confined.tools.path, MALLOC_ARENA_MAX: "1" } };
}
