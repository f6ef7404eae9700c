/** Extended attributes, for which Node.js has no calls. Every Debian has Perl. */
import { execFileSync } from "node:child_process";

const calls = process.arch === "arm64" ? { set: 5, get: 8 } : { set: 188, get: 191 };

export function setAttribute(path: string, name: string, value: Buffer): void {
  const script = `($p, $n, $v) = @ARGV; $v = pack("H*", $v); syscall(${calls.set}, $p, $n, $v, length($v), 0) == 0 or die $!`;
  execFileSync("perl", ["-e", script, path, name, value.toString("hex")]);
}

/** It is empty if the file lacks it. */
export function getAttribute(path: string, name: string): Buffer {
  const script = `($p, $n) = @ARGV; $v = "\\0" x 999; $s = syscall(${calls.get}, $p, $n, $v, 999); print substr($v, 0, $s) if $s > 0`;
  return execFileSync("perl", ["-e", script, path, name]);
}

/** With this `system.posix_acl_access`, the owner and user 7 may read and write, and the file's group may do nothing. */
export const ACL = Buffer.from(
  "02000000 01000600ffffffff 0200060007000000 04000000ffffffff 10000600ffffffff 20000000ffffffff".replaceAll(" ", ""),
  "hex",
);
