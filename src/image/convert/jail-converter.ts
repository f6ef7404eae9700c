/** Puts a program that reads an untrusted image into the jail, with limits. */
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { type JailedProgram, jailProgram, type JailRules } from "#process/jail/jail.ts";
import type { JailUser } from "#process/jail/user-ids.ts";

export interface Confined {
  readonly tools: FindToolOptions;
  /** No other import has this user. Undefined: the node is not root. */
  readonly user: JailUser | undefined;
}

export interface ConverterRules extends Pick<JailRules, "folder" | "reads"> {
  /** The program keeps a record of this many files in its memory. */
  readonly fileCount?: number;
}

const MAXIMUM_MEMORY_BYTES = 2 ** 30;
/** The converter of layers needs about 1 KiB for each file, and its heap grows to twice of what is in use. */
const MEMORY_BYTES_PER_FILE = 2_048;
/** Limit for files that they write, whatever the image contains. */
const MAXIMUM_WRITTEN_BYTES = 65 * 2 ** 30;

/** @param tool a name, or an absolute path. @throws BlixardError TOOL_MISSING */
export function jailConverter(tool: string, { tools, user }: Confined, rules: ConverterRules = {}): JailedProgram {
  const { fileCount = 0, ...access } = rules;
  // Node.js reserves far more address space than it uses.
  const memory = tool === process.execPath ? "data" : "as";
  const memoryBytes = MAXIMUM_MEMORY_BYTES + fileCount * MEMORY_BYTES_PER_FILE;
  const limits = [`--${memory}=${memoryBytes}`, `--fsize=${MAXIMUM_WRITTEN_BYTES}`, "--core=0"];
  const jailed = jailProgram(findTool(tool, tools), { ...access, user, limits }, tools);
  // Otherwise glibc reserves 64 MiB of address space per thread, and the threads of qemu-img reach the limit.
  return { ...jailed, environment: { ...jailed.environment, MALLOC_ARENA_MAX: "1" } };
}
