/** The gate's record: the last run of each job. It is committed, with one line for each job, so that Git can merge it. */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { repositoryDir } from "./repository.ts";

export const RECORD_FILE = ".ci/gate.json";

const entrySchema = z.strictObject({
  result: z.enum(["passed", "failed", "waived"]),
  durationMs: z.int().nonnegative(),
  commit: z.string().regex(/^[0-9a-f]+$/),
});

export type Entry = z.infer<typeof entrySchema>;
/** By the names of jobs. */
export type GateRecord = Readonly<Record<string, Entry>>;

const path = join(repositoryDir, RECORD_FILE);

/** @throws Error if the file is damaged */
export function readRecord(): GateRecord {
  if (!existsSync(path)) return {};
  try {
    return z.record(z.string(), entrySchema).parse(JSON.parse(readFileSync(path, "utf8")));
  } catch (cause) {
    throw new Error(`${RECORD_FILE} is damaged. Restore it with Git`, { cause });
  }
}

/** Replaces the file in one step, so that the gate can be stopped at any moment. */
export function writeRecord(record: GateRecord): void {
  const lines = Object.keys(record)
    .toSorted()
    .map((name) => `  ${JSON.stringify(name)}: ${JSON.stringify(record[name])}`);
  writeFileSync(`${path}.partial`, `{\n${lines.join(",\n")}\n}\n`);
  renameSync(`${path}.partial`, path);
}
