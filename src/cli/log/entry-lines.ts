/** Formats log entries for a terminal. */
import type { LogEntry } from "#gen/api/blixard/v1/log_pb.ts";
import { withoutControls } from "#model/log/terminal-filter.ts";
import { attributesText, entryText, isError } from "#view/log/log-texts.ts";
import { timestampText } from "#view/time.ts";
import type { Style } from "../output/style.ts";
import { printable } from "../output/text.ts";

/** Every line begins with the time and the VM, so that `grep` keeps them, and a guest cannot pose as another one. */
export function entryLines(entry: LogEntry, style: Style): readonly string[] {
  // Nodes remove control characters too, but an agent is not trusted.
  const linesOf = (text: string): string[] => withoutControls(text).split(/[\r\n]/);
  const colour = isError(entry) ? "red" : entry.severity === "warn" ? "yellow" : undefined;
  const [first = "", ...rest] = linesOf(entryText(entry)).map((line) => (colour ? style(colour, line) : line));
  const [attributes = "", ...long] = linesOf(attributesText(entry));
  const trace = entry.origin === "otlp" && entry.traceId !== "" ? `trace=${printable(entry.traceId)}` : "";
  const details = [attributes, trace].filter((text) => text !== "").map((text) => style("dim", text));
  const prefix = `${style("dim", timestampText(entry.time))} ${style("cyan", printable(entry.vmName))}`;
  return [[first, ...details].join("  "), ...rest, ...long].map((line) => `${prefix}  ${line}`);
}
