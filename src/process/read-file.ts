/** Reads small files for which a missing, unreadable or damaged one means the same as none. */
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import type * as z from "zod/mini";
import { unlessThrown } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";

export function readOrEmpty(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}

export function readOrEmptySync(path: string): string {
  return unlessThrown(() => readFileSync(path, "utf8")) ?? "";
}

export async function readJsonFile<Schema extends z.ZodMiniType>(schema: Schema, path: string) {
  return matchJson(schema, await readOrEmpty(path));
}
