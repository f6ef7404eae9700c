/** Describes log entries, and what a page of them lacks. */
import type { LogEntry, ReadLogsResponse } from "#gen/api/blixard/v1/log_pb.ts";
import { NOTICE } from "#model/log/log-query.ts";
import { countText, someNames } from "../counts.ts";
import { timestampMs } from "../time.ts";

export function entryTimeMs({ time }: LogEntry): number {
  return timestampMs(time) ?? 0;
}

export function inTimeOrder(entries: readonly LogEntry[]): LogEntry[] {
  return entries.toSorted((one, other) => entryTimeMs(one) - entryTimeMs(other));
}

export function isError({ severity }: LogEntry): boolean {
  return severity === "error" || severity === "fatal";
}

/** A line of output names its severity itself. */
export function entryText({ origin, severity, text, program, service }: LogEntry): string {
  if (origin === NOTICE) return `… ${text} …`;
  if (program !== undefined) return `${service ?? program} | ${text}`;
  return origin === "otlp" && severity !== "" ? `${severity.toUpperCase()} ${text}` : text;
}

/** Values with several lines, such as a stack trace, come last. The service is left out, because every record has it. */
export function attributesText({ attributes }: LogEntry): string {
  const pairs = Object.entries(attributes).filter(([key]) => key !== "service.name");
  const { short = [], long = [] } = Object.groupBy(pairs, ([, value]) => (value.includes("\n") ? "long" : "short"));
  const words = short.map(([key, value]) => `${key}=${/^[^\s"]+$/.test(value) ? value : JSON.stringify(value)}`);
  return [words.join(" "), ...long.map(([key, value]) => `${key}: ${value}`)].join("\n");
}

export function describeLacks({ silentNodeIds, omittedVmCount }: ReadLogsResponse): readonly string[] {
  const nodes = someNames(silentNodeIds, 5);
  const vms = countText(omittedVmCount, "VM");
  return [
    ...(silentNodeIds.length > 0 ? [`Lines may be missing, because ${nodes} did not answer.`] : []),
    ...(omittedVmCount > 0
      ? [`The logs of ${vms} are left out. Choose a version, a run or one VM, or an earlier time with --until.`]
      : []),
  ];
}
