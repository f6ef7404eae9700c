/** The real programs that the tests of the stack run. The test runner builds them, and passes their paths. */
import { join } from "node:path";
import { findCacheDir } from "../../../scripts/setup/cache-dir.mjs";
import type { ProgramName } from "../../../scripts/stack/programs.ts";

/** `prometheus` is version 2 from Debian, which the setup unpacks. `prometheus3` is the one that the runner builds. */
export type BackendName = ProgramName | "prometheus3";

export function backendVariable(name: ProgramName): string {
  return `BLIXARD_TEST_${name.toUpperCase().replaceAll("-", "_")}`;
}

/** @throws Error if the suite of this file does not name the program in its `needs` */
export function backendPath(name: BackendName): string {
  if (name === "prometheus") return join(findCacheDir(process.env), "root/usr/bin/prometheus");
  const path = process.env[backendVariable(name === "prometheus3" ? "prometheus" : name)];
  if (path === undefined) throw new Error(`${name} is missing. Run this file with \`npm test -- FILE\`.`);
  return path;
}
