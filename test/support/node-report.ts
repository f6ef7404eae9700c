/** Runs `blixard node report`, and unpacks its archive with tar. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { runCli, type TestNode } from "./test-node.ts";

interface Place {
  readonly environment?: Readonly<Record<string, string>>;
  readonly prefix?: readonly string[];
}

export async function writeReport(
  node: TestNode,
  options: readonly string[] = [],
  { environment, prefix = [] }: Place = {},
) {
  const directory = await mkdtemp(join(node.directory, "report-"));
  const archive = join(directory, "report.tar.gz");
  const words = ["node", "report", archive, "--config", node.configFile, "--data-dir", node.dataDirectory, ...options];
  const { exitCode, stdout, stderr } = await runCli(words, {
    prefix,
    environment: { ...node.environment, ...environment },
  });
  assert.equal(exitCode, 0, stderr);
  const unpacking = await promisify(execFile)("tar", ["--extract", "--strip-components=1", "--file", archive], {
    cwd: directory,
  });
  assert.equal(unpacking.stderr, "");
  const read = (file: string): Promise<string> => readFile(join(directory, file), "utf8");
  const index = await read("README.txt");
  const files = await readdir(directory, { recursive: true });
  /** The section of the index that says what the report lacks. */
  const missing = /# Missing or incomplete\n([^]*)\n\n# Left out/.exec(index)?.[1] ?? assert.fail(index);
  return { archive, directory, stdout, stderr, index, missing, files, read };
}
