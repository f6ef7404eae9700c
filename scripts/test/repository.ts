/** What Git knows about the checkout. Paths are relative to its top. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";

export const repositoryDir = join(import.meta.dirname, "../..");

/** Includes new files that are not ignored. */
export function listFiles(): string[] {
  const files = git("ls-files", "--cached", "--others", "--exclude-standard", "--deduplicate");
  return files.filter((file) => existsSync(join(repositoryDir, file)));
}

/** @throws Error if the checkout has no commit with this name */
export function readCommit(name = "HEAD"): string {
  return git("rev-parse", "--verify", "--short=12", "--end-of-options", `${name}^{commit}`).join("");
}

/** Includes new files that are not ignored. */
export function listUncommitted(): string[] {
  return [...git("diff", "--name-only", "HEAD", "--"), ...git("ls-files", "--others", "--exclude-standard")];
}

function git(...args: readonly string[]): string[] {
  const output = execFileSync("git", args, { cwd: repositoryDir, encoding: "utf8", stdio: "pipe", maxBuffer: 2 ** 26 });
  return output.split("\n").filter((line) => line !== "");
}
