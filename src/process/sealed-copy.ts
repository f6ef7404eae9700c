/**
 * Copies a file into memory that nobody can change any more, not even through a descriptor that is open for writing: see
 * "File sealing" in fcntl(2). Node.js cannot make the two system calls, so Perl does, which every Debian has.
 */
import { once } from "node:events";
import { type FileHandle, open } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { findTool, type FindToolOptions } from "./find-tool.ts";
import { spawnProcess } from "./spawn.ts";

const MEMFD_CREATE = process.arch === "arm64" ? 279 : 319;
const MFD_ALLOW_SEALING = 2;
const F_ADD_SEALS = 1033;
/** Against further seals, shrinking, growing and writing. */
const ALL_SEALS = 0b1111;

/** It keeps the file until its input ends. Holes stay holes, and take no memory. */
const SCRIPT = `my ($cp, $source) = @ARGV;
my $number = syscall(${MEMFD_CREATE}, my $name = "sealed-copy", ${MFD_ALLOW_SEALING});
open(my $file, "+<&=", $number) or die "memfd_create: $!\\n";
system($cp, "--sparse=always", "--", $source, "/proc/$$/fd/$number") == 0 or exit 1;
fcntl($file, ${F_ADD_SEALS}, ${ALL_SEALS}) or die "fcntl: $!\\n";
syswrite(STDOUT, $number);
<STDIN>;`;

/** The memory is freed when the last descriptor is closed. @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function openSealedCopy(path: string, tools: FindToolOptions): Promise<FileHandle> {
  const child = await spawnProcess({
    command: findTool("perl", tools),
    args: ["-e", SCRIPT, "--", findTool("cp", tools), path],
    stdin: "pipe",
    stdout: "pipe",
    parentDeathSignal: "KILL",
  });
  try {
    const printed =
      child.stdout && (await Promise.race([once(child.stdout, "data"), child.exited.then(() => undefined)]));
    if (printed === undefined)
      throw new BlixardError("TOOL_FAILED", `cannot copy ${path}: ${child.stderrTail().trim()}`);
    return await open(`/proc/${child.pid}/fd/${Number(String(printed[0]))}`);
  } finally {
    child.stdin?.end();
    await child.ended;
  }
}
