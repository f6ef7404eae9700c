/** Commands to a running HAProxy. Its management guide describes them, in the chapter on the Unix socket. */
import { closeSync, openSync } from "node:fs";
import { connect } from "node:net";
import { BlixardError } from "#base/errors.ts";
import { O_PATH } from "#process/foreign-folder.ts";

/** One frontend, backend or server. The keys are HAProxy's names of the columns, such as `pxname` and `scur`. */
export type StatisticsRow = Readonly<Record<string, string>>;

const ANSWER_TIMEOUT_MS = 10_000;
/** HAProxy reads what strangers send, so its answers have a limit too. */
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
  try {
    using opened = new DisposableStack();
    // A slow disk can hold all threads of the pool. A proxy that works would then seem to hang, and be ended.
    const found = opened.adopt(openSync(socketPath, O_PATH), closeSync);
    // A short path: that of a socket may have at most 107 bytes.
    const socket = connect({ path: `/proc/self/fd/${found}`, signal }).setEncoding("latin1");
    socket.write(`${command}\n`);
    let answer = "";
    for await (const chunk of socket) {
      answer += String(chunk);
      if (answer.length > MAXIMUM_ANSWER_BYTES) throw new BlixardError("TOOL_FAILED", "the answer is too long");
    }
    if (!answer.endsWith("\n")) throw new BlixardError("TOOL_FAILED", "the answer is not complete");
    return answer.trim();
  } catch (cause) {
    throw new BlixardError("TOOL_FAILED", "HAProxy does not answer", { cause });
  }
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
