/** The Debian package from which `cluster/upgrade.test.ts` upgrades. The commit's own scripts build it, once. */
import { join } from "node:path";
import { buildInCache } from "#test/support/debian-tree.ts";
import { EARLIER_RELEASE } from "#test/support/earlier-release.ts";
import { tryCommand } from "../../../scripts/setup/run-command.mjs";
import { repositoryDir } from "../../../scripts/test/repository.ts";

/** Only the earlier package depends on these. Hosts get them with their disk, because they reach no registry. */
export const EARLIER_DEPENDENCIES: readonly string[] = [];

const BUILD = String.raw`
mkdir source
git -C "$REPOSITORY" archive "$1" | tar -x -C source
SOURCE_DATE_EPOCH=$(git -C "$REPOSITORY" log -1 --format=%ct "$1")
# The earlier setup may want other tools, and must not replace those of this checkout.
BLIXARD_CACHE_DIR=$PWD/cache
export SOURCE_DATE_EPOCH BLIXARD_CACHE_DIR
(cd source && npm run --silent package -- --out=../built)
# An emulated host would need minutes to unpack xz.
dpkg-deb --raw-extract built/*.deb tree
dpkg-deb --root-owner-group -Zzstd --build tree earlier.deb
rm -rf source cache built tree
`;

/** Resolves with the path of the package. Takes five minutes the first time. */
export async function buildEarlierPackage(): Promise<string> {
  const found = await tryCommand(["git", "rev-parse", "--verify", `${EARLIER_RELEASE}^{commit}`], {
    cwd: repositoryDir,
  });
  if (found.code !== 0) {
    throw new Error(
      `the test of upgrades needs ${EARLIER_RELEASE}, which this clone lacks. Run \`git fetch --unshallow --tags\`.`,
    );
  }
  const folder = await buildInCache("earlier-package", BUILD, [found.stdout.trim()], { REPOSITORY: repositoryDir });
  return join(folder, "earlier.deb");
}
