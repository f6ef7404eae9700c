/** Builds the last release from the history of this repository. */
import { execFile } from "node:child_process";
import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import type { TestNode } from "./test-node.ts";

const REPOSITORY = resolve(import.meta.dirname, "../..");
/** The commit or the tag from which the tests of upgrades begin. Its version is `OLDEST_RELEASE`. */
export const EARLIER_RELEASE = "dae4945a";
const run = promisify(execFile);

export interface EarlierRelease extends AsyncDisposable {
  readonly launcher: string;
  /** `json` then runs the command of this release, instead of that of this commit. */
  clientOf(node: TestNode): Pick<TestNode, "directory" | "json">;
}

export async function buildEarlierRelease(): Promise<EarlierRelease> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-earlier-"));
  const archive = join(directory, "source.tar");
  await run("git", ["archive", "--output", archive, EARLIER_RELEASE], { cwd: REPOSITORY });
  await run("tar", ["--extract", "--file", archive], { cwd: directory });
  await symlink(join(REPOSITORY, "node_modules"), join(directory, "node_modules"));
  await run(process.execPath, ["scripts/build.ts"], { cwd: directory });
  // Its client puts this kernel and this runtime into each container image.
  await run(process.execPath, ["images/demo/build.ts", "--out", "images/demo/built"], { cwd: directory });
  const launcher = join(directory, "bin/blixard");
  const clientOf: EarlierRelease["clientOf"] = ({ directory, dataDirectory, environment }) => ({
    directory,
    async json<T>(args: readonly string[]) {
      const env = { ...process.env, ...environment };
      return JSON.parse(
        (await run(launcher, ["--data-dir", dataDirectory, ...args, "-o", "json"], { env })).stdout,
      ) as T;
    },
  });
  return { launcher, clientOf, [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }) };
}
