/** The logs of this node, for `blixard node report`. The logs of guests are not among them. */
import { type FileHandle, open } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { unlessMissing } from "#base/system-error.ts";
import type { Config } from "#config/config.ts";
import type { Environment } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { ForeignFolder } from "#process/foreign-folder.ts";
import { runCommand } from "#process/run.ts";
import { toolsOf } from "../doctor/check-host.ts";

interface Log {
  readonly file: string;
  readonly description: string;
  read(signal: AbortSignal): AsyncIterable<string> | Promise<string>;
}

const TAIL_BYTES = 4 * 2 ** 20;
const JOURNAL = { lines: 10_000, maximumBytes: 64 * 2 ** 20, timeoutMs: 60_000 };
const UNITS = ["blixard.service", "blixard-guardian.service"];

/** @param options.logFile the file to which the user sends the daemon's log, in place of the journal */
export function listLogs(
  { node: { dataDir } }: Config,
  { environment, logFile }: { readonly environment: Environment; readonly logFile: string | undefined },
): readonly Log[] {
  const own = (folder: string, name: string) => () => readOwnLog(`${dataDir}/${folder}`, name);
  return [
    logFile === undefined
      ? {
          file: "logs/daemon.log",
          description: `the last ${JOURNAL.lines} lines of the node's units in the journal`,
          read: (signal) => readJournal(environment, signal),
        }
      : {
          file: "logs/daemon.log",
          description: `the end of ${logFile}`,
          read: async () => readTail(await open(logFile)),
        },
    { file: "logs/guardian.log", description: "the log of the guardian", read: own("guardian", "guardian.log") },
    { file: "logs/etcd.log", description: "the log of etcd, on a server", read: own("etcd", "etcd.log") },
    {
      file: "logs/crash.json",
      description: "the error that has ended the daemon, if any",
      read: own(".", "crash.json"),
    },
  ];
}

/** Yields the predecessor of the file first. Not every node has every log. */
async function* readOwnLog(directory: string, name: string): AsyncGenerator<string> {
  // etcd can write to its folder, so its log could be a link to a key.
  await using folder = await unlessMissing(ForeignFolder.open(directory));
  if (folder === undefined) return;
  for (const each of [`${name}.1`, name]) {
    const file = await unlessMissing(folder.openFile(each));
    if (file !== undefined) yield await readTail(file);
  }
}

/** Closes the file. */
async function readTail(opened: FileHandle): Promise<string> {
  await using file = opened;
  const { size } = await file.stat();
  const length = Math.min(size, TAIL_BYTES);
  const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, size - length);
  return lastLines(buffer.subarray(0, bytesRead), length < size);
}

async function readJournal(environment: Environment, signal: AbortSignal): Promise<string> {
  const hint = "Without systemd, save the output of `blixard node run` in a file, and name it with --log-file.";
  const tools = toolsOf(environment);
  let command: string;
  try {
    command = findTool("journalctl", tools);
  } catch {
    throw new BlixardError("TOOL_MISSING", "this machine has no journal", { hint });
  }
  const { stdout, stderr, timedOut } = await runCommand({
    command,
    args: [
      ...UNITS.map((unit) => `--unit=${unit}`),
      `--lines=${JOURNAL.lines}`,
      "--output=short-iso-precise",
      "--quiet",
    ],
    environment: { PATH: tools.path },
    timeoutMs: JOURNAL.timeoutMs,
    maximumOutputBytes: JOURNAL.maximumBytes,
    signal,
  });
  if (timedOut) throw new BlixardError("TOOL_FAILED", "journalctl has not ended in time");
  if (stdout === "")
    throw new BlixardError("TOOL_FAILED", "the journal shows no line of the node", {
      cause: stderr.trim() || undefined,
      hint: `${hint} Under systemd, run this command as root.`,
    });
  const lines = Buffer.from(stdout);
  return lastLines(lines.subarray(-TAIL_BYTES), lines.length > TAIL_BYTES);
}

function lastLines(tail: Buffer, isCut: boolean): string {
  return isCut ? `[earlier lines are left out]\n${tail.subarray(tail.indexOf("\n") + 1).toString()}` : tail.toString();
}
