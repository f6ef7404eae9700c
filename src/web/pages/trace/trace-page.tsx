/** One trace, with the lines that its programs have logged. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { logsAroundTrace, textAttribute } from "#view/log/trace-logs.ts";
import { inProject, logsPath, vmPath } from "#view/paths.ts";
import { nameOf, shortName } from "#view/trace-texts.ts";
import { localTimeText, zoneText } from "#view/typed-time.ts";
import { TraceLines } from "../log/trace-lines.tsx";
import { Link } from "../parts/link.tsx";
import { Loaded, PageHeader, Section, Time } from "../parts/parts.tsx";
import { useTrace, Waterfall } from "./waterfall.tsx";

export function TracePage({ traceId }: { readonly traceId: string }) {
  const trace = useTrace(traceId);
  const spans = trace.value?.spans ?? [];
  // The clock of a guest can put a span before its parent.
  const first = spans.find(({ parentSpanId }) => parentSpanId === "") ?? spans[0];
  return (
    <>
      <PageHeader
        title={(first && shortName(nameOf(first))) || "Trace"}
        aside={<LogsLink traceId={traceId} spans={spans} />}
      >
        <TraceSubject spans={spans} />
      </PageHeader>
      <Section title="Steps">
        <Loaded of={trace}>{(value) => <Waterfall trace={value} />}</Loaded>
        {trace.failure?.code === "TRACE_NOT_FOUND" && <Link href="/traces">Show the traces that the nodes have</Link>}
      </Section>
      {trace.value && <TraceLines trace={trace.value} />}
    </>
  );
}

function LogsLink({ traceId, spans }: { readonly traceId: string; readonly spans: readonly Span[] }) {
  const { sources, period } = logsAroundTrace(spans);
  const project = spans.map((span) => textAttribute(span, "blixard.project.name")).find(Boolean) ?? "";
  if (sources.length === 0) return null;
  return (
    <Link class="button" href={inProject(logsPath(sources, period, traceId), project)}>
      Show the logs of that time
    </Link>
  );
}

/** @param spans oldest first */
function TraceSubject({ spans }: { readonly spans: readonly Span[] }) {
  const [first] = spans;
  if (first === undefined) return null;
  const ofVm = spans.find((span) => "blixard.vm.name" in span.attributes) ?? first;
  const [name, project] = [textAttribute(ofVm, "blixard.vm.name"), textAttribute(ofVm, "blixard.project.name")];
  const timeMs = Number(first.startTimeUnixNano / 1_000_000n);
  return (
    <p class="muted">
      A trace{" "}
      {name === "" ? null : (
        <>
          of <Link href={inProject(vmPath(name), project)}>{name}</Link>{" "}
        </>
      )}
      that began <Began at={first} />, at <span class="word">{`${localTimeText(timeMs)} (${zoneText(timeMs)})`}</span>
    </p>
  );
}

export function Began({ at }: { readonly at: Pick<Span, "startTimeUnixNano"> }) {
  return <Time at={timestampFromMs(Number(at.startTimeUnixNano / 1_000_000n))} />;
}
