// Fetches the newest kernel of this machine's distribution, for `blixard node update-kernel`. It installs nothing, so the
// host's own kernel and its boot menu stay as they are. apt checks the package against the signed lists.
//
//   node guest/kernel/update.ts DIR     writes the files of a kernel into the empty folder DIR

import { rm } from "node:fs/promises";
import { join } from "node:path";
import { downloadPackages } from "../../scripts/setup/apt-download.mjs";
import { unpackKernel } from "../../scripts/setup/guest-kernel.mjs";
import { findDistribution, readOsRelease } from "../../scripts/setup/host.mjs";
import { runCommand } from "../../scripts/setup/run-command.mjs";
import { SetupError } from "../../scripts/setup/setup-error.mjs";
import { listKernelPackages } from "../../scripts/setup/tool-cache-step.mjs";
import { packKernel } from "./pack-kernel.ts";

async function fetchKernel(outDir: string): Promise<void> {
  const distribution = findDistribution(readOsRelease(), process.arch);
  if (distribution === undefined) throw new SetupError("this needs Debian 12, Ubuntu 24.04 or newer, for x86-64");
  const folder = join(outDir, "unpacked");
  const { roots, dependencies } = listKernelPackages(distribution);
  const packages = await downloadPackages({
    roots,
    isWanted: (name) => dependencies.some((pattern) => pattern.test(name)),
    downloadDir: join(folder, "downloads"),
    listsDir: join(folder, "apt"),
    needsFreshLists: true,
    say: () => undefined,
  });
  const rootDir = join(folder, "root");
  for (const file of packages) await runCommand(["dpkg-deb", "--extract", file, rootDir]);
  const xz = ["xz"] as const;
  unpackKernel({ rootDir, kernelDir: join(folder, "kernel"), decompressors: { xz, pinnedNode: process.execPath } });
  await packKernel({ folder, xz }, outDir);
  await rm(folder, { recursive: true });
}

const [, , outDir] = process.argv;
try {
  if (outDir === undefined) throw new SetupError("usage: node guest/kernel/update.ts DIR");
  await fetchKernel(outDir);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
