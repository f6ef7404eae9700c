/** `npm run release`: builds the files of a release from the last commit. */
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { packCli } from "./package-cli.ts";
import { packClient } from "./package-client.ts";
import { auditPackages } from "./package/audit.ts";
import { buildPackage, DOCUMENTS } from "./package/build-package.ts";
import { SBOM_FILE } from "./package/sbom.ts";
import { runCommand } from "./setup/run-command.mjs";
import { explain } from "./test/report.ts";
import { listUncommitted, repositoryDir } from "./test/repository.ts";

const OUT_DIR = "release";

const HELP = `Usage: npm run release -- [--without-audit]

Replaces the folder ${OUT_DIR}/ with the Debian package, the two npm packages, a list of the software in each, and their
checksums. It refuses if a change is not committed, or if \`npm audit\` reports something that is not explained.

  --without-audit  Do not run \`npm audit\`. Use this to compare a build with a published release.`;

process.chdir(repositoryDir);
await main().catch((error: unknown) => {
  console.error(`npm run release: ${explain(error)}`);
  process.exitCode = 1;
});

async function main(): Promise<void> {
  const { values: options } = parseArgs({
    options: { "without-audit": { type: "boolean" }, help: { type: "boolean" } },
  });
  if (options.help === true) return console.log(HELP);
  const [uncommitted] = listUncommitted();
  if (uncommitted !== undefined) throw new Error(`${uncommitted} is not committed. Commit or remove it.`);
  if (options["without-audit"] === true) console.error("The packages are not audited.");
  else await auditPackages();

  rmSync(OUT_DIR, { recursive: true, force: true });
  const debian = await buildPackage({ outDir: OUT_DIR });
  await copySbom(debian, `dpkg-deb --fsys-tarfile "$0" | tar -xO ./${DOCUMENTS}/${SBOM_FILE}`);
  for (const pack of [packCli, packClient]) await copySbom(await pack(OUT_DIR), `tar -xzOf "$0" package/${SBOM_FILE}`);
  // The checksums come last, so a folder that has them is complete.
  const checksums = await runCommand(["sha256sum", ...readdirSync(OUT_DIR).toSorted()], { cwd: OUT_DIR });
  writeFileSync(join(OUT_DIR, "SHA256SUMS"), checksums);
  console.log(`${checksums}These files are in ${OUT_DIR}/.`);
}

/** Puts the list that a package contains beside it. @param print a shell command that gets the package as `$0` */
async function copySbom(path: string, print: string): Promise<void> {
  writeFileSync(`${path}.cdx.json`, await runCommand(["bash", "-o", "pipefail", "-c", print, path]));
}
