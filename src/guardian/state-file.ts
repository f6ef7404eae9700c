/** Address of a running guardian. Written when it is ready, removed when it exits normally. */
import { unlink } from "node:fs/promises";
import { join } from "node:path";
import { replaceVolatileFile } from "#process/durable-file.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import { readOrEmpty } from "#process/read-file.ts";
import { isObject, matchObject } from "./json-object.ts";

export interface GuardianState {
  readonly identity: ProcessIdentity;
  readonly socketPath: string;
}

const pathIn = (stateDir: string): string => join(stateDir, "guardian.json");

export async function writeGuardianState(stateDir: string, state: GuardianState): Promise<void> {
  await replaceVolatileFile(pathIn(stateDir), `${JSON.stringify(state)}\n`);
}

/** Undefined if it is missing or unreadable. */
export async function readGuardianState(stateDir: string): Promise<GuardianState | undefined> {
  const { identity, socketPath } = matchObject(await readOrEmpty(pathIn(stateDir))) ?? {};
  return isIdentity(identity) && typeof socketPath === "string" ? { identity, socketPath } : undefined;
}

export async function removeGuardianState(stateDir: string): Promise<void> {
  await unlink(pathIn(stateDir)).catch(() => {});
}

function isIdentity(value: unknown): value is ProcessIdentity {
  if (!isObject(value)) return false;
  const { pid, startTicks, bootId } = value;
  return Number.isInteger(pid) && Number.isInteger(startTicks) && typeof bootId === "string";
}
