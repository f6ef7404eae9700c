// Compiles renew.c into the constant that images and data for cloud-init contain, so that they need no compiler.
//
//   node_modules/.bin/node images/demo/build-renew.ts     needs gcc

import { createHash } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";

const source = join(import.meta.dirname, "renew.c");
const target = join(import.meta.dirname, "../../src/runtime/qemu/seed/renew-program.ts");
const FLAGS = [
  ...["-Os", "-Wall", "-Wextra", "-Werror", "-static", "-nostdlib", "-ffreestanding", "-fno-pie", "-no-pie"],
  ...["-fno-stack-protector", "-fno-asynchronous-unwind-tables", "-fcf-protection=none"],
  "-Wl,-n,-z,noexecstack,--build-id=none,-s",
];

/** Compilers differ in the bytes that they make, so the constant is compared with its source by this sum. */
export async function sumOfRenewSource(): Promise<string> {
  return createHash("sha256")
    .update(await readFile(source))
    .digest("hex");
}

async function compile(): Promise<Buffer> {
  const gcc = findTool("gcc", { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) });
  const directory = await mkdtemp(join(tmpdir(), "blixard-renew-"));
  try {
    const program = join(directory, "renew");
    await runCommandOrThrow({ command: gcc, args: [...FLAGS, "-o", program, source], timeoutMs: 60_000 });
    return await readFile(program);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

if (import.meta.main) {
  const program = await compile();
  const lines = program.toString("base64").match(/.{1,110}/g) ?? [];
  await writeFile(
    target,
    [
      "// Generated from images/demo/renew.c by images/demo/build-renew.ts. Do not edit.",
      "",
      "/** SHA-256 of renew.c. */",
      `export const renewSourceSum = "${await sumOfRenewSource()}";`,
      "",
      "/** A static program for x86-64, in base64. */",
      "export const renewProgram = [",
      ...lines.map((line) => `  "${line}",`),
      '].join("");',
      "",
    ].join("\n"),
  );
}
