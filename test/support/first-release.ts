/** Builds release 0.1.0 from the history of this repository. */
import { execFile } from "node:child_process";
import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

const REPOSITORY = resolve(import.meta.dirname, "../..");
const COMMIT = "1ed88ff1";
const run = promisify(execFile);

export async function buildFirstRelease(): Promise<AsyncDisposable & { readonly launcher: string }> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-first-"));
  const archive = join(directory, "source.tar");
  await run("git", ["archive", "--output", archive, COMMIT], { cwd: REPOSITORY });
  await run("tar", ["--extract", "--file", archive], { cwd: directory });
  await symlink(join(REPOSITORY, "node_modules"), join(directory, "node_modules"));
  await run(process.execPath, ["scripts/build.ts"], { cwd: directory });
  const launcher = join(directory, "bin/blixard");
  return { launcher, [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }) };
}
