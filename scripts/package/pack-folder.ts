/** Makes an npm package of generated files. */
import { copyFile, mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { version } from "#cli/version.ts";
import { runCommand } from "../setup/run-command.mjs";
import { renderLicences } from "./copyright.ts";
import type { Part } from "./parts.ts";
import { renderSbom, SBOM_FILE } from "./sbom.ts";

/** Writes the manifest, the licences and the list of software. */
export async function describePackage(
  dir: string,
  type: "library" | "application",
  manifest: { readonly name: string },
  parts: readonly Part[],
): Promise<void> {
  await writeFile(join(dir, "package.json"), `${JSON.stringify(manifest, undefined, 2)}\n`);
  await writeFile(join(dir, "THIRD-PARTY-LICENSES"), renderLicences(parts));
  await writeFile(join(dir, SBOM_FILE), renderSbom({ type, name: manifest.name, version }, parts));
  await copyFile(join(import.meta.dirname, "../../LICENSE"), join(dir, "LICENSE"));
}

/** Resolves with the path of the archive. @param build writes the files of the package into a folder */
export async function packFolder(
  name: string,
  outDir: string,
  build: (dir: string) => Promise<unknown>,
): Promise<string> {
  await using folder = await mkdtempDisposable(join(tmpdir(), `${name}-`));
  await build(folder.path);
  // The umask must not matter.
  await runCommand(["chmod", "--recursive", "u=rwX,go=rX", folder.path]);
  await mkdir(outDir, { recursive: true });
  await runCommand(["npm", "pack", "--pack-destination", resolve(outDir)], { cwd: folder.path });
  return resolve(outDir, `${name}-${version}.tgz`);
}
