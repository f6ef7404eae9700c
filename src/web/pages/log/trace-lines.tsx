/** The lines that programs wrote during one request. They often name the cause of its failure. */
import type { CallOptions } from "@connectrpc/connect";
import type { LogEntry } from "#gen/api/blixard/v1/log_pb.ts";
import type { GetTraceResponse } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { readTail } from "#view/log/log-pages.ts";
import { inTimeOrder } from "#view/log/log-texts.ts";
import { linesUpToFailure, logSourcesOf, textAttribute } from "#view/log/trace-logs.ts";
import { usePolled } from "../data/live-data.ts";
import { type NodeCalls, toFailure } from "../data/node-calls.ts";
import { LoadFailure, Section } from "../parts/parts.tsx";
import { Lines } from "./logs.tsx";

const LINES = 20;
const MAXIMUM_SOURCES = 3;
const INTERVAL_MS = 30_000;

export function TraceLines({ trace }: { readonly trace: GetTraceResponse }) {
  const found = usePolled((calls, call) => readLines(calls, call, trace), {
    key: trace.traceId,
    revision: String(trace.spans.length),
    intervalMs: INTERVAL_MS,
  });
  const { entries = [], haveTraceId = true } = found.value ?? {};
  if (entries.length === 0) return <LoadFailure of={found} />;
  return (
    <Section title={haveTraceId ? "Log lines of this trace" : "Log lines up to the failure"}>
      <div class="excerpt">
        <Lines entries={entries} />
      </div>
    </Section>
  );
}

async function readLines({ logs }: NodeCalls, call: CallOptions, trace: GetTraceResponse) {
  const { spans } = trace;
  // The programs knew a request that was not sampled under another ID.
  const traceId = trace.logTraceId || trace.traceId;
  const project = spans.map((span) => textAttribute(span, "blixard.project.name")).find(Boolean) ?? "";
  async function read(name: string, filter: object): Promise<readonly LogEntry[]> {
    try {
      return (await readTail((page) => logs.readLogs({ ...page, name, project, filter }, call), LINES)).entries;
    } catch (error) {
      // A trace may outlive the log of its VM.
      if (toFailure(error).code.endsWith("_NOT_FOUND")) return [];
      throw error;
    }
  }
  const sources = logSourcesOf(spans).slice(0, MAXIMUM_SOURCES);
  const own = (await Promise.all(sources.map((source) => read(source, { traceId })))).flat();
  const nearby = linesUpToFailure(spans);
  // A note about a gap in the log passes every filter.
  if (nearby === undefined || own.some((entry) => entry.traceId === traceId))
    return { entries: inTimeOrder(own.filter((entry) => entry.traceId === traceId)), haveTraceId: true };
  return { entries: await read(nearby.source, { until: nearby.until }), haveTraceId: false };
}
