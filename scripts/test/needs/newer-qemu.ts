/**
 * The QEMU of Debian 13, or of the release in `BLIXARD_TEST_QEMU_RELEASE`. Its packages are unpacked with all their
 * libraries; the system's packages do not change.
 */
import { chmodSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findCacheDir } from "../../setup/cache-dir.mjs";
import { findExecutable, splitPath } from "../../setup/host.mjs";
import { runCommand } from "../../setup/run-command.mjs";
import type { Provision } from "./need.ts";

const PACKAGES = ["qemu-system-x86", "qemu-utils"];
const TOOLS = ["qemu-img", "qemu-nbd", "qemu-storage-daemon"];
const LIBRARIES = "usr/lib/x86_64-linux-gnu";
/** Firmware is looked up in these folders. */
const DATA = ["usr/share/qemu", "usr/share/seabios", "usr/lib/ipxe/qemu"];

export async function provideNewerQemu(): Promise<Provision> {
  const release = process.env["BLIXARD_TEST_QEMU_RELEASE"] ?? "trixie";
  const directory = join(findCacheDir(process.env), "newer-qemu", release);
  if (!existsSync(directory)) await unpackQemu(release, directory);
  const installed = findExecutable("qemu-system-x86_64", splitPath(process.env["PATH"] ?? "")) ?? "";
  return { programsDir: join(directory, "bin"), environment: { BLIXARD_TEST_INSTALLED_QEMU: installed } };
}

/** To get a newer build of the same release, delete the directory. */
async function unpackQemu(release: string, directory: string): Promise<void> {
  const partial = `${directory}.partial`;
  // The jail shows a program the folder `lib` beside its `bin`.
  const [state, root, bin] = [join(partial, "apt"), join(partial, "lib"), join(partial, "bin")];
  rmSync(partial, { recursive: true, force: true });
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
  console.log(`Downloading QEMU from Debian ${release}.`);
  await runCommand([...apt, "update"]);
  await runCommand([...apt, "install", "--download-only", "--no-install-recommends", "-y", ...PACKAGES]);
  const archives = join(state, "cache", "archives");
  for (const name of readdirSync(archives).filter((file) => file.endsWith(".deb"))) {
    await runCommand(["dpkg-deb", "--extract", join(archives, name), root]);
  }
  rmSync(state, { recursive: true });
  mkdirSync(bin);
  const data = DATA.flatMap((folder) => ["-L", join(directory, "lib", folder)]);
  writeProgram(join(bin, "qemu-system-x86_64"), join(directory, "lib"), data);
  for (const name of TOOLS) writeProgram(join(bin, name), join(directory, "lib"), []);
  renameSync(partial, directory);
}

/** Starts a program with the loader and the libraries of its own release. Its name in `ps` stays the same. */
function writeProgram(path: string, root: string, args: readonly string[]): void {
  const loader = join(root, "usr/lib64/ld-linux-x86-64.so.2");
  const program = path.replace(/.*\//, `${root}/usr/bin/`);
  const command = [loader, "--library-path", join(root, LIBRARIES), program, ...args].map((word) => `'${word}'`);
  writeFileSync(path, `#!/bin/bash\nexec -a "$0" ${command.join(" ")} "$@"\n`);
  chmodSync(path, 0o755);
}
