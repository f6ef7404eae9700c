// `npm run test:qemu`: runs the tests with guests with the QEMU of another Debian release. Its packages are unpacked with
// all their libraries; the system's packages do not change.
//
//   npm run test:qemu                                          QEMU of Debian 13, all tests with guests
//   npm run test:qemu -- --release=sid                         QEMU of another release
//   npm run test:qemu -- test/e2e/runtime-migration.test.ts    only some tests

import { chmodSync, existsSync, globSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { run } from "node:test";
import { spec } from "node:test/reporters";
import { parseArgs } from "node:util";
import { findCacheDir } from "./setup/cache-dir.mjs";
import { findExecutable, splitPath } from "./setup/host.mjs";
import { runCommand } from "./setup/run-command.mjs";

const TESTS = [
  "test/e2e/{guest,runtime}*.test.ts",
  "test/integration/{backup-disks,disk-copy}.test.ts",
  "test/e2e/{container-image,start-errors,templates,vm-ssh}.test.ts",
  "test/cluster/{migration,templates}.test.ts",
  "test/qemu/*.test.ts",
];
const PACKAGES = ["qemu-system-x86", "qemu-utils"];
const LIBRARIES = "usr/lib/x86_64-linux-gnu";
/** Firmware is looked up in these folders. */
const DATA = ["usr/share/qemu", "usr/share/seabios", "usr/lib/ipxe/qemu"];

process.chdir(join(import.meta.dirname, ".."));
process.exitCode = (await main()) ? 0 : 1;

async function main(): Promise<boolean> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: { release: { type: "string", default: "trixie" } },
  });
  // Guests of a node that runs as root have users of their own, who cannot read root's home directory.
  const cacheDir = process.getuid?.() === 0 ? "/var/cache/blixard" : findCacheDir(process.env);
  const directory = join(cacheDir, "qemu", values.release);
  if (!existsSync(directory)) await unpackQemu(values.release, directory);
  console.log(await runCommand([join(directory, "bin", "qemu-system-x86_64"), "--version"]));
  const path = process.env["PATH"] ?? "";
  const stream = run({
    files: positionals.length > 0 ? positionals : TESTS.flatMap((pattern) => globSync(pattern).toSorted()),
    concurrency: 1,
    env: {
      ...process.env,
      PATH: [join(directory, "bin"), path].join(delimiter),
      BLIXARD_TEST_INSTALLED_QEMU: findExecutable("qemu-system-x86_64", splitPath(path)),
    },
  });
  let succeeded = true;
  stream.on("test:fail", () => (succeeded = false));
  for await (const text of stream.compose(spec)) process.stdout.write(text);
  return succeeded;
}

/** To get a newer build of the same release, delete the directory. */
async function unpackQemu(release: string, directory: string): Promise<void> {
  const partial = `${directory}.partial`;
  const [state, root, bin] = [join(partial, "apt"), join(partial, "root"), join(partial, "bin")];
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
  console.log(`downloading QEMU from Debian ${release}`);
  await runCommand([...apt, "update"]);
  await runCommand([...apt, "install", "--download-only", "--no-install-recommends", "-y", ...PACKAGES]);
  const archives = join(state, "cache", "archives");
  for (const name of readdirSync(archives).filter((file) => file.endsWith(".deb"))) {
    await runCommand(["dpkg-deb", "--extract", join(archives, name), root]);
  }
  rmSync(state, { recursive: true });
  mkdirSync(bin);
  const data = DATA.flatMap((folder) => ["-L", join(directory, "root", folder)]);
  writeProgram(join(bin, "qemu-system-x86_64"), join(directory, "root"), data);
  writeProgram(join(bin, "qemu-img"), join(directory, "root"), []);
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
