/** Records that a guest became ready, so that a later daemon does not wait for it. */
import type { ReadinessSource } from "#model/vm/vm.ts";
import { readFile } from "node:fs/promises";
import { replaceVolatileFile } from "#process/durable-file.ts";
import type { GuestBoot } from "../../runtime.ts";

export interface Readiness {
  readonly instanceId: string;
  readonly source: ReadinessSource;
  readonly boot: GuestBoot | undefined;
  readonly timeMs: number;
}

export async function writeReadiness(path: string, readiness: Readiness): Promise<void> {
  await replaceVolatileFile(path, JSON.stringify(readiness));
}

/** Undefined if this instance has not been ready. */
export async function readReadiness(path: string, instanceId: string): Promise<Readiness | undefined> {
  try {
    const readiness = JSON.parse(await readFile(path, "utf8")) as Readiness;
    return readiness.instanceId === instanceId ? readiness : undefined;
  } catch {
    return undefined;
  }
}
