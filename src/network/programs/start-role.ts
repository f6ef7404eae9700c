/** Starts `edge/main.ts` with one of its roles, in the jail. */
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { FindToolOptions } from "#process/find-tool.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import { COMPILER_GUARD } from "#process/node-flags.ts";
import { listenForQuestions } from "./control-socket.ts";
import type { StartProcess } from "./kept-program.ts";

interface RoleLaunch {
  readonly role: string;
  readonly rules: JailRules & { readonly folder: string };
  readonly tools: FindToolOptions;
  /** The program gets them from the number 4 on. */
  readonly descriptors: readonly number[];
}

/** It is the only file that a program can write. */
const MAXIMUM_STDERR_BYTES = 2 ** 20;

/** In a bundle, it is beside the entry point. */
const ENTRY_PATH = join(
  import.meta.dirname,
  import.meta.filename.endsWith(".ts") ? "../edge/main.ts" : "../network-program.js",
);

export function readCodeVersion(): string {
  return hash("sha256", `${process.version} ${readFileSync(ENTRY_PATH, "utf8")}`).slice(0, 12);
}

/** All programs of networks have these rules. */
export function planProgramRules(user: JailUser, dir: string) {
  return { user, folder: dir, limits: [`--fsize=${MAXIMUM_STDERR_BYTES}`] };
}

/** It passes the descriptors on before it waits for anything. */
export function startRole({ role, rules, tools, descriptors }: RoleLaunch, start: StartProcess): Promise<void> {
  const reads = [...filesOfEntry(ENTRY_PATH), ...(rules.reads ?? [])];
  const program = jailProgram(process.execPath, { ...rules, reads }, tools);
  const args = [COMPILER_GUARD, "--max-semi-space-size=2", ENTRY_PATH, role, rules.folder];
  return listenForQuestions(rules.folder, (questions) =>
    start({ ...program, args, extra: [questions, ...descriptors] }),
  );
}
