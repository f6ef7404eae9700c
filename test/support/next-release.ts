/** Simulates the next release of Blixard: this program, with the minor version after that of the last release. */
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { OLDEST_RELEASE } from "#model/cluster/rolling-upgrade.ts";
import { buildBundle } from "../../scripts/build.ts";

const REPOSITORY = resolve(import.meta.dirname, "../..");

export interface NextRelease extends AsyncDisposable {
  readonly version: string;
  /** Path of its `bin/blixard`. */
  readonly launcher: string;
}

export async function buildNextRelease(): Promise<NextRelease> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-next-"));
  const manifest = JSON.parse(await readFile(join(REPOSITORY, "package.json"), "utf8")) as { version: string };
  const [major, minor] = OLDEST_RELEASE.split(".").map(Number);
  const version = `${major}.${(minor ?? 0) + 1}.0`;
  const launcher = join(directory, "bin/blixard");
  await mkdir(dirname(launcher));
  await cp(join(REPOSITORY, "bin/blixard"), launcher);
  await symlink(join(REPOSITORY, "node_modules"), join(directory, "node_modules"));
  await writeFile(join(directory, "package.json"), '{ "type": "module" }');
  const bundle = join(directory, "dist");
  await buildBundle(bundle);
  await replaceVersion(bundle, manifest.version, version);
  return { version, launcher, [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }) };
}

/** Other constants may name the same release, and must stay. @throws unless the bundle declares its version exactly once */
async function replaceVersion(bundle: string, present: string, next: string): Promise<void> {
  const declaration = new RegExp(String.raw`(?<=\bversion(?:\$\d+)? = ")${RegExp.escape(present)}(?=")`, "g");
  let found = 0;
  for (const name of await readdir(bundle, { recursive: true })) {
    if (!name.endsWith(".js")) continue;
    const file = join(bundle, name);
    const code = await readFile(file, "utf8");
    const count = code.match(declaration)?.length ?? 0;
    if (count === 0) continue;
    found += count;
    await writeFile(file, code.replace(declaration, next));
  }
  if (found !== 1) throw new Error(`the bundle declares the version ${present} ${found} times`);
}
