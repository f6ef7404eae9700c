/**
 * Descriptors that this process has inherited, and would pass on to every child. At its start, Node.js sets close-on-exec
 * only up to the first unused number above 15, so it misses one such as a shell's `200>file`.
 */
import { readdirSync } from "node:fs";
import { readOrEmptySync } from "./read-file.ts";

const O_CLOEXEC = 0o2000000;

let inherited: readonly number[] | undefined;

/** They never change, because Node.js sets that flag on everything that it opens. */
export function listInheritedDescriptors(): readonly number[] {
  return (inherited ??= readdirSync("/proc/self/fd").map(Number).filter(survivesExec));
}

function survivesExec(descriptor: number): boolean {
  const [, flags] = /^flags:\s*(\d+)$/m.exec(readOrEmptySync(`/proc/self/fdinfo/${descriptor}`)) ?? [];
  // It may have been closed meanwhile.
  return flags !== undefined && (Number.parseInt(flags, 8) & O_CLOEXEC) === 0;
}
