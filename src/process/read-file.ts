/** Reads small files for which a missing, unreadable or damaged one means the same as none. */
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { unlessThrown } from "#base/errors.ts";

export function readOrEmpty(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}

export function readOrEmptySync(path: string): string {
  return unlessThrown(() => readFileSync(path, "utf8")) ?? "";
}
