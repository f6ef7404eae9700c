// Compiles the agent into the constant that images and data for cloud-init contain, so that they need no compiler.
//
//   node_modules/.bin/node images/agent/build.ts     needs gcc for x86-64

import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";

const TARGET = join(import.meta.dirname, "../../src/runtime/qemu/seed/agent-program.ts");
const FLAGS = [
  ...["-std=gnu2x", "-Os", "-Wall", "-Wextra", "-Werror", "-static", "-nostdlib", "-ffreestanding", "-fno-pie"],
  ...["-no-pie", "-fno-stack-protector", "-fno-asynchronous-unwind-tables", "-fcf-protection=none", "-fno-ident"],
  "-Wl,-z,noexecstack,-z,noseparate-code,--build-id=none,-s",
];

function listSources(): readonly string[] {
  const names = readdirSync(import.meta.dirname).filter((name) => /\.[ch]$/.test(name));
  return names.toSorted().map((name) => join(import.meta.dirname, name));
}

/** Covers the sources, the flags and the program, so that none of them can change alone. */
export function sumOfBuild(program: Buffer): string {
  const hash = createHash("sha256").update(FLAGS.join(" "));
  for (const path of listSources()) hash.update(readFileSync(path));
  return hash.update(program).digest("hex");
}

/** @throws BlixardError TOOL_MISSING */
async function runGcc(args: readonly string[]): Promise<string> {
  const command = findTool("gcc", { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) });
  return runCommandOrThrow({ command, args, timeoutMs: 120_000 });
}

/** Compilers differ in the bytes that they make. */
export async function describeCompiler(): Promise<string> {
  const [version] = (await runGcc(["--version"])).split("\n");
  return `${version} for ${(await runGcc(["-dumpmachine"])).trim()}`;
}

export async function compileAgent(moreFlags: readonly string[] = []): Promise<Buffer> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-agent-"));
  try {
    const program = join(directory, "agent");
    await runGcc([...FLAGS, ...moreFlags, "-o", program, ...listSources().filter((path) => path.endsWith(".c"))]);
    return await readFile(program);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

if (import.meta.main) {
  const program = await compileAgent();
  const lines = program.toString("base64").match(/.{1,112}/g) ?? [];
  await writeFile(
    TARGET,
    [
      "// Generated from images/agent by its build.ts. Do not edit.",
      "",
      `export const agentCompiler = "${await describeCompiler()}";`,
      `export const agentBuildSum = "${sumOfBuild(program)}";`,
      "",
      "/** A static program for x86-64, in base64. */",
      "export const agentProgram = [",
      ...lines.map((line) => `  "${line}",`),
      '].join("");',
      "",
    ].join("\n"),
  );
}
