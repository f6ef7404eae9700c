/** Shows the end of a log, after a release or a run of a job. */
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { type ReadPage, readTail } from "#view/log/log-pages.ts";
import { timestampText } from "#view/time.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";
import { chooseStyle } from "../output/style.ts";
import { entryLines } from "./entry-lines.ts";

export interface LogChoice {
  /** For example `group/web`. */
  readonly source: string;
  /** The version of the group, or the run of the job. Default: all. */
  readonly version?: number | undefined;
  readonly until?: Timestamp | undefined;
  readonly traceId?: string;
  readonly project?: string | undefined;
}

const LINES = 20;

/**
 * Writes to stderr. It never throws, because the caller has a more important result to report.
 * @returns false if the log has no such lines
 */
export async function showLastLines({ node, io, printer }: CommandContext, choice: LogChoice): Promise<boolean> {
  const { source: name, version = 0, until, traceId = "", project = "" } = choice;
  const command = [
    `blixard logs ${name}`,
    ...(version === 0 ? [] : [`${name.startsWith("job/") ? "--run" : "--version"} ${version}`]),
    ...(until === undefined ? [] : [`--until ${timestampText(until)}`]),
    ...(traceId === "" ? [] : [`--trace ${traceId}`]),
    ...(project === "" || project === DEFAULT_PROJECT ? [] : [`--project ${project}`]),
  ].join(" ");
  const readPage: ReadPage = (page) =>
    node.client(LogService).readLogs({ ...page, name, project, filter: { version, until, traceId } });
  try {
    const { entries } = await readTail(readPage, LINES);
    if (entries.length === 0) return false;
    const style = chooseStyle(io.stderr, io.environment);
    await printer.note(`These are the last lines of \`${command}\`:`);
    await io.stderr.write(`  ${entries.flatMap((entry) => entryLines(entry, style)).join("\n  ")}\n`);
  } catch (error) {
    await printer.warn(`could not read the log: ${fromRpcError(error).message}. Try \`${command}\`.`);
  }
  return true;
}
