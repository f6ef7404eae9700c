/** Unpacks packages of any release of Debian. The system's packages do not change. */
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runCommand } from "../../setup/run-command.mjs";

/** @param root gets the files of the packages and of all their dependencies */
export async function unpackFromDebian(release: string, packages: readonly string[], root: string): Promise<void> {
  const state = `${root}.apt`;
  for (const folder of ["lists/partial", "cache/archives/partial"]) mkdirSync(join(state, folder), { recursive: true });
  const mirror = await runCommand([
    "apt-get",
    "indextargets",
    "--format=$(REPO_URI)",
    "Origin: Debian",
    "Label: Debian",
  ]);
  const keys = "/usr/share/keyrings/debian-archive-keyring.gpg";
  writeFileSync(join(state, "sources.list"), `deb [signed-by=${keys}] ${mirror.split("\n")[0]} ${release} main\n`);
  const settings = {
    "APT::Sandbox::User": "root",
    "Dir::Etc::sourcelist": join(state, "sources.list"),
    "Dir::Etc::sourceparts": "/dev/null",
    "Dir::State::lists": join(state, "lists"),
    "Dir::Cache": join(state, "cache"),
    // No package counts as installed, so apt downloads all dependencies.
    "Dir::State::status": "/dev/null",
  };
  const apt = ["apt-get", ...Object.entries(settings).flatMap(([key, value]) => ["-o", `${key}=${value}`])];
  console.log(`Downloading ${packages.join(" and ")} from Debian ${release}.`);
  await runCommand([...apt, "update"]);
  await runCommand([...apt, "install", "--download-only", "--no-install-recommends", "-y", ...packages]);
  const archives = join(state, "cache", "archives");
  for (const name of readdirSync(archives).filter((file) => file.endsWith(".deb"))) {
    await runCommand(["dpkg-deb", "--extract", join(archives, name), root]);
  }
  rmSync(state, { recursive: true });
}
