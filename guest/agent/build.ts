// Compiles the agent into the constant that images and data for cloud-init contain, so that they need no compiler.
//
//   node_modules/.bin/node guest/agent/build.ts     needs gcc for x86-64

import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";

const TARGET = join(import.meta.dirname, "../../src/runtime/qemu/seed/agent-program.ts");
/** start.c does the part of the hardening that a C library would do. */
const FLAGS = [
  ...["-std=gnu2x", "-Os", "-Wall", "-Wextra", "-Werror", "-nostdlib", "-ffreestanding", "-fpie", "-static-pie"],
  // The canary is a variable, because the agent has no thread-local storage.
  ...["-fstack-protector-strong", "-mstack-protector-guard=global", "-fstack-clash-protection", "-fcf-protection=none"],
  ...["-ftrivial-auto-var-init=zero", "-fsanitize=bounds-strict", "-fsanitize-undefined-trap-on-error"],
  ...["-fno-strict-overflow", "-fno-delete-null-pointer-checks", "-fno-asynchronous-unwind-tables", "-fno-ident"],
  "-Wl,-z,noexecstack,-z,separate-code,-z,relro,-z,now,-z,text,--fatal-warnings,--build-id=none,-s",
];
/** With these, all undefined behaviour that the compiler can detect ends the agent. */
export const SANITIZER_FLAGS = ["-O0", "-fsanitize=undefined", "-fstrict-overflow"];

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

/** @param moreFlags may also name further sources @throws BlixardError TOOL_MISSING, TOOL_FAILED */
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
  // The fuzzer needs this build, so sources that break it are not shipped.
  const [program] = await Promise.all([compileAgent(), compileAgent(SANITIZER_FLAGS)]);
  const lines = program.toString("base64").match(/.{1,400}/g) ?? [];
  await writeFile(
    TARGET,
    [
      "// Generated from guest/agent by its build.ts. Do not edit.",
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
