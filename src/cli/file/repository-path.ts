/** Finds what all checkouts of a file have in common: their Git repository, and the file's path in it. */
import { basename, dirname } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { runCommand } from "#process/run.ts";

const GIT_TIMEOUT_MS = 5_000;

/**
 * Returns undefined outside a repository, in one without an origin, and without Git.
 * @param path an absolute path of a file or a folder
 */
export async function findRepositoryPath(path: string, isFolder: boolean): Promise<string | undefined> {
  const ask = (...args: readonly string[]): Promise<string | undefined> =>
    askGit(isFolder ? path : dirname(path), args).catch(() => undefined);
  const prefix = await ask("rev-parse", "--show-prefix");
  const origin = prefix === undefined ? undefined : await ask("config", "--get", "remote.origin.url");
  return origin === undefined ? undefined : `${withoutTransport(origin)}:${prefix}${isFolder ? "" : basename(path)}`;
}

async function askGit(cwd: string, args: readonly string[]): Promise<string | undefined> {
  const { PATH = "", HOME } = process.env;
  // The user's configuration says which folders of others are safe. Variables such as GIT_DIR could mean another repository.
  const options = { command: findTool("git", { path: PATH }), environment: { PATH, HOME }, timeoutMs: GIT_TIMEOUT_MS };
  const { code, stdout } = await runCommand({ ...options, args, cwd });
  return code === 0 ? stdout.trim() : undefined;
}

/** People clone with SSH, and pipelines with HTTPS and a token. Both must get `example.com/team/shop`. */
function withoutTransport(url: string): string {
  return url
    .replace(/^(?:\w+:\/\/(?:[^/]*@)?([^/:]*)(?::\d+)?\/|(?:[^/]*@)?([^/:]+):\/?)/, "$1$2/")
    .replace(/(\.git)?\/*$/, "")
    .toLowerCase();
}
