/** Chooses the logs that say why a request has failed, for the terminal and the browser. Pure. */
import { type Timestamp, timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";

/** Programs often write their line just after they answer. */
const AFTER_ANSWER_MS = 1_000;

export function textAttribute({ attributes }: Span, name: string): string {
  const value = attributes[name]?.value.value;
  return typeof value === "string" ? value : "";
}

/** Only an instrumented program puts the trace's ID into its log. For the others, these lines come closest. */
export function linesUpToFailure(spans: readonly Span[]): { source: string; until: Timestamp } | undefined {
  const failed = spans.find((span) => span.error && textAttribute(span, "blixard.vm.name") !== "");
  if (failed === undefined) return undefined;
  const until = timestampFromMs(Number(failed.endTimeUnixNano / 1_000_000n) + AFTER_ANSWER_MS);
  return { source: `vm/${textAttribute(failed, "blixard.vm.name")}`, until };
}

/** Returns the logs of the VMs that took part, first those in which a step has failed. */
export function logSourcesOf(spans: readonly Span[]): readonly string[] {
  const names = spans
    .toSorted((one, other) => Number(other.error) - Number(one.error))
    .map((span) => textAttribute(span, "blixard.vm.name"));
  return [...new Set(names)].filter((name) => name !== "").map((name) => `vm/${name}`);
}
