// Builds the demo image: the runtime of containers, with a web page and the workloads of tests on top of it.
//
//   node images/demo/build.ts --out DIR [--runtime DIR]
//
// Its kernel is `vmlinux` in the runtime's folder. Equal inputs result in equal bytes.

import { mkdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { gzipSync } from "node:zlib";
import { bootMemoryBytesOf } from "#model/image/guest-runtime.ts";
import { MINIMUM_MEMORY } from "#model/image/image.ts";
import type { KernelDescription } from "#runtime/qemu/host/installed-runtime.ts";
import { type CpioEntry, createCpioArchive } from "../../guest/kernel/cpio.ts";

/** A file here replaces one of the runtime with the same path. */
const DEMO_FILES = [
  { source: "workloads", path: "bin/workloads" },
  { source: "index.cgi", path: "www/cgi-bin/index.cgi" },
];

export interface DemoImage {
  readonly kernelPath: string;
  readonly initrdPath: string;
  readonly commandLine: string;
}

/** Writes `initrd.cpio.gz` and `cmdline` into `outDir`. @param runtimeDir guest/kernel/build.ts has written it */
export async function buildDemoImage(runtimeDir: string, outDir: string): Promise<DemoImage> {
  const entries = await Array.fromAsync(DEMO_FILES, async ({ source, path }): Promise<CpioEntry> => {
    return { kind: "file", path, content: await readFile(join(import.meta.dirname, source)), executable: true };
  });
  const initrd = Buffer.concat([
    await readFile(join(runtimeDir, "runtime.cpio.gz")),
    await readFile(join(runtimeDir, "modules.cpio.gz")),
    gzipSync(createCpioArchive(entries)),
  ]);
  const [kernelPath, initrdPath] = [join(runtimeDir, "vmlinux"), join(outDir, "initrd.cpio.gz")];
  const { options } = JSON.parse(await readFile(join(runtimeDir, "kernel.json"), "utf8")) as KernelDescription;
  const neededBytes = bootMemoryBytesOf((await stat(kernelPath)).size + initrd.length);
  const commandLine = `${options} ${MINIMUM_MEMORY}=${Math.ceil(neededBytes / 2 ** 24) * 16}M`;
  await mkdir(outDir, { recursive: true });
  await writeFile(initrdPath, initrd);
  await writeFile(join(outDir, "cmdline"), `${commandLine}\n`);
  return { kernelPath, initrdPath, commandLine };
}

if (import.meta.main) {
  const { values } = parseArgs({ options: { out: { type: "string" }, runtime: { type: "string" } } });
  const { out = join(import.meta.dirname, "built"), runtime = join(import.meta.dirname, "../../guest/built") } = values;
  await buildDemoImage(runtime, out);
}
