/**
 * The QEMU of Debian 13, or of the release in `BLIXARD_TEST_QEMU_RELEASE`. Its packages are unpacked with all their
 * libraries; the system's packages do not change.
 */
import { chmodSync, existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findCacheDir } from "../../setup/cache-dir.mjs";
import { findExecutable, splitPath } from "../../setup/host.mjs";
import { unpackFromDebian } from "./debian-release.ts";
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
  const [root, bin] = [join(partial, "lib"), join(partial, "bin")];
  rmSync(partial, { recursive: true, force: true });
  await unpackFromDebian(release, PACKAGES, root);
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
