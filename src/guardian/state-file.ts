/** Address of a running guardian. Written when it is ready, removed when it exits normally. */
import { unlink } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { identitySchema } from "#process/identity.ts";
import { readJsonFile } from "#process/read-file.ts";

const stateSchema = z.object({ identity: identitySchema, socketPath: z.string() });

export type GuardianState = z.output<typeof stateSchema>;

const pathIn = (stateDir: string): string => join(stateDir, "guardian.json");

export async function writeGuardianState(stateDir: string, state: GuardianState): Promise<void> {
  await replaceVolatileFile(pathIn(stateDir), `${JSON.stringify(state)}\n`);
}

/** Undefined if it is missing or unreadable. */
export async function readGuardianState(stateDir: string): Promise<GuardianState | undefined> {
  return readJsonFile(stateSchema, pathIn(stateDir));
}

export async function removeGuardianState(stateDir: string): Promise<void> {
  await unlink(pathIn(stateDir)).catch(() => {});
}
