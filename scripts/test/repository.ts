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

export function readCommit(): string {
  return git("rev-parse", "--short=12", "HEAD").join("");
}

/** Files that now differ from this commit, committed or not. Undefined if the checkout lacks the commit. */
export function listChangesSince(commit: string): string[] | undefined {
  try {
    const changed = git("diff", "--name-only", "--no-renames", commit, "--");
    return [...changed, ...git("ls-files", "--others", "--exclude-standard")];
  } catch {
    return undefined;
  }
}

function git(...args: readonly string[]): string[] {
  const output = execFileSync("git", args, { cwd: repositoryDir, encoding: "utf8", stdio: "pipe", maxBuffer: 2 ** 26 });
  return output.split("\n").filter((line) => line !== "");
}
