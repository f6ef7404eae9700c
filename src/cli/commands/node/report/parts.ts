/** Collects the parts of a report within their limits, and packs them with an index. */
import { gzipSync } from "node:zlib";
import type { Clock } from "#base/clock.ts";
import { messageWithHint } from "#base/errors.ts";
import { approximateSize, formatDuration } from "#base/quantity.ts";
import { formatTarHeader, TAR_BLOCK_BYTES, tarPaddingBytes } from "#base/tar-header.ts";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { withoutGuestQuotes } from "./public-fields.ts";

export interface Part {
  readonly file: string;
  readonly description: string;
  /** If it throws, the report keeps the pieces before that. */
  read(signal: AbortSignal): AsyncIterable<string> | Promise<string>;
}

export interface CollectedPart extends Pick<Part, "file" | "description"> {
  readonly content: Buffer;
  /** Says why the content is missing or incomplete. */
  readonly problem?: string;
}

export interface PartLimits {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly maximumBytes: number;
}

const LEFT_OUT = `The report has no keys, tokens or credentials, and no values of secrets. It also leaves out what often has passwords:
- the variables, user data, SSH keys, commands, kernel arguments and paths of checks of VMs, groups, jobs and services
- the logs, spans and disks of guests, and the reason of a kernel panic
- the paths of requests, the names of programs and the baggage in the spans of nodes

It does have names, labels and addresses of nodes, VMs, users and other objects. An error may name a file
in a guest. Read the report before you publish it.`;

/** It never throws. */
export async function collectPart(part: Part, limits: PartLimits, interrupted: AbortSignal): Promise<CollectedPart> {
  const { clock, timeoutMs, maximumBytes } = limits;
  const pieces: Buffer[] = [];

  /** Resolves with the problem, if there is one. */
  async function readPieces(signal: AbortSignal): Promise<string | undefined> {
    const source = part.read(signal);
    let sizeBytes = 0;
    for await (const text of source instanceof Promise ? [await source] : source) {
      sizeBytes += Buffer.byteLength(text);
      if (sizeBytes > maximumBytes) return `it has more than ${approximateSize(maximumBytes)}.`;
      pieces.push(Buffer.from(withoutGuestQuotes(text)));
    }
    return undefined;
  }

  // A read from a disk that hangs ignores its signal.
  const problem = await withDeadline(clock, timeoutMs, interrupted, (signal) =>
    unlessAborted(readPieces(signal), signal).catch((error: unknown) =>
      signal.aborted ? `it took more than ${formatDuration(timeoutMs)}.` : describeError(error),
    ),
  );
  const { file, description } = part;
  return { file, description, content: Buffer.concat(pieces), ...(problem === undefined ? {} : { problem }) };
}

function describeError(error: unknown): string {
  return messageWithHint(error instanceof Error && error.name === "ConnectError" ? fromRpcError(error) : error);
}

/** Many parts are missing for the same reason, so each reason appears once. */
export function problemLines(parts: readonly CollectedPart[]): readonly string[] {
  const troubled = parts.filter(({ problem }) => problem !== undefined);
  return [...Map.groupBy(troubled, ({ problem }) => problem)].flatMap(([problem = "", same]) => [
    same.map(({ file, content }) => `${file} (${content.length === 0 ? "missing" : "incomplete"})`).join(", "),
    ...problem.split("\n").map((line) => `  ${line}`),
  ]);
}

export interface Report {
  /** The archive unpacks to a folder with this name. */
  readonly name: string;
  readonly timeMs: number;
  readonly parts: readonly CollectedPart[];
  readonly warnings: readonly string[];
}

/** Returns a tar archive that is compressed with gzip. */
export function packReport(report: Report): Buffer {
  const present = report.parts.filter(({ content, problem }) => content.length > 0 || problem === undefined);
  const files = [{ file: "README.txt", content: Buffer.from(renderIndex(report, present)) }, ...present];
  const blocks = files.flatMap(({ file, content }) => [
    formatTarHeader({ name: `${report.name}/${file}`, sizeBytes: content.length, mode: 0o600, timeMs: report.timeMs }),
    content,
    Buffer.alloc(tarPaddingBytes(content.length)),
  ]);
  return gzipSync(Buffer.concat([...blocks, Buffer.alloc(2 * TAR_BLOCK_BYTES)]));
}

function renderIndex({ timeMs, parts, warnings }: Report, present: readonly CollectedPart[]): string {
  const width = Math.max(...parts.map(({ file }) => file.length));
  const problems = [...warnings, ...problemLines(parts)];
  return [
    `\`blixard node report\` wrote this report at ${new Date(timeMs).toISOString()}.`,
    "",
    "# Files",
    ...present.map(
      ({ file, description, content }) =>
        `${file.padEnd(width)}  ${description}${content.length === 0 ? " (empty)" : ""}`,
    ),
    "",
    "# Missing or incomplete",
    ...(problems.length === 0 ? ["Nothing is missing."] : problems),
    "",
    "# Left out on purpose",
    `${LEFT_OUT}\n`,
  ].join("\n");
}
