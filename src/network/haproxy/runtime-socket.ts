/** Commands to a running HAProxy. Its management guide describes them, in the chapter on the Unix socket. */
import { askSocket } from "#process/ask-socket.ts";

/** One frontend, backend or server. The keys are HAProxy's names of the columns, such as `pxname` and `scur`. */
export type StatisticsRow = Readonly<Record<string, string>>;

const ANSWER_TIMEOUT_MS = 10_000;
const MAXIMUM_ANSWER_BYTES = 64 * 2 ** 20;

/**
 * HAProxy reports a refusal only in the text of its answer.
 * @param command one line, or a line that ends with `<<` and the lines of a payload, each with its line feed
 * @throws BlixardError TOOL_FAILED, which never contains the command, because that may have a key
 */
export async function askHaproxy(
  socketPath: string,
  command: string,
  signal = AbortSignal.timeout(ANSWER_TIMEOUT_MS),
): Promise<string> {
  return askSocket("HAProxy", socketPath, { text: `${command}\n`, maximumAnswerBytes: MAXIMUM_ANSWER_BYTES }, signal);
}

/** Returns the rows of `show stat`, without their empty columns. @param filter the arguments of that command */
export async function readStatistics(socketPath: string, filter = "", signal?: AbortSignal): Promise<StatisticsRow[]> {
  const [head = "", ...lines] = (await askHaproxy(socketPath, `show stat ${filter}`, signal)).split("\n");
  const names = head.replace("# ", "").split(",");
  return lines.map((line) => {
    const row: Record<string, string> = {};
    for (const [index, value] of splitColumns(line).entries()) if (value !== "") row[names[index] ?? ""] = value;
    return row;
  });
}

function splitColumns(line: string): readonly string[] {
  if (!line.includes('"')) return line.split(",");
  const columns = line.matchAll(/(?:"((?:[^"]|"")*)"|([^,]*)),/gy);
  return [...columns.map(([, quoted, plain = ""]) => quoted?.replaceAll('""', '"') ?? plain)];
}

/** Returns the lines of `show info` by their names, such as `CurrConns`. */
export async function readInformation(socketPath: string, signal?: AbortSignal): Promise<ReadonlyMap<string, string>> {
  const lines = (await askHaproxy(socketPath, "show info", signal)).matchAll(/^([^:\n]+): (.*)$/gm);
  return new Map(lines.map(([, name = "", value = ""]) => [name, value]));
}
