/** Search in the traces that the nodes keep, and one trace. */
import { durationFromMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { SearchTracesResponse, Span, TraceSummary } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { inProject, tracePath, vmPath } from "#view/paths.ts";
import { durationText, shortName } from "#view/trace-texts.ts";
import { setParameters } from "../data/address.ts";
import { usePolled, useSettled } from "../data/live-data.ts";
import { Link } from "../parts/link.tsx";
import { Empty, Loaded, PageHeader, Section, Select, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { useTrace, Waterfall } from "./waterfall.tsx";

const LIMIT = 100;
const INTERVAL_MS = 10_000;
const sources = [
  ["", "All sources"],
  ["cluster", "Commands and the cluster"],
  ["programs", "Programs in guests"],
] as const;
const durations = [
  ["", "Any duration"],
  ["100", "At least 100 ms"],
  ["1000", "At least 1 s"],
  ["10000", "At least 10 s"],
] as const;

export function TracePage({ traceId }: { readonly traceId: string }) {
  const trace = useTrace(traceId);
  const spans = trace.value?.spans ?? [];
  return (
    <>
      <PageHeader title={shortName(spans[0]?.name ?? "") || "Trace"}>
        <TraceSubject spans={spans} />
      </PageHeader>
      <Section title="Steps">
        <Loaded of={trace}>{(value) => <Waterfall trace={value} />}</Loaded>
      </Section>
    </>
  );
}

/** @param spans oldest first */
function TraceSubject({ spans }: { readonly spans: readonly Span[] }) {
  const [first] = spans;
  if (first === undefined) return null;
  const { attributes = {} } = spans.find((span) => "blixard.vm.name" in span.attributes) ?? {};
  const name = attributes["blixard.vm.name"]?.value.value?.toString() ?? "";
  const project = attributes["blixard.project.name"]?.value.value?.toString() ?? "";
  return (
    <p class="muted">
      A trace{" "}
      {name === "" ? null : (
        <>
          of <Link href={inProject(vmPath(name), project)}>{name}</Link>{" "}
        </>
      )}
      that began <Began at={first} />
    </p>
  );
}

function Began({ at }: { readonly at: Pick<Span, "startTimeUnixNano"> }) {
  return <Time at={timestampFromMs(Number(at.startTimeUnixNano / 1_000_000n))} />;
}

export function TracesPage({ search }: { readonly search: string }) {
  return (
    <>
      <PageHeader title="Traces">
        <p class="muted">
          Commands, the cluster's own work, and the programs in guests. The nodes keep the newest ones.
        </p>
      </PageHeader>
      <TraceSearch search={search} />
    </>
  );
}

/** @param vm its ID. Default: all of the project */
export function TraceSearch({ search, vm = "" }: { readonly search: string; readonly vm?: string }) {
  const given = new URLSearchParams(search);
  const change = (name: string, value: string): void => setParameters({ [name]: value });
  const text = given.get("q") ?? "";
  const source = given.get("from") ?? "";
  const onlyFailed = given.has("failed");
  const longer = durations.find(([known]) => known === given.get("longer"))?.[0] ?? "";
  const request = {
    text: useSettled(text.trim()),
    vm,
    onlyFailed,
    limit: LIMIT,
    withoutGuests: source === "cluster",
    withoutNodes: source === "programs",
    minimumDuration: durationFromMs(Number(longer)),
  };
  const found = usePolled(({ telemetry }, call) => telemetry.searchTraces(request, call), {
    revision: JSON.stringify([request.text, vm, source, onlyFailed, longer]),
    intervalMs: INTERVAL_MS,
  });
  return (
    <>
      <form class="filters" role="search" onSubmit={(event) => event.preventDefault()}>
        <input
          type="search"
          aria-label="Search traces"
          maxLength={200}
          placeholder="Step, service, VM or trace ID"
          value={text}
          onInput={({ currentTarget }) => change("q", currentTarget.value)}
        />
        <Select label="Source" choices={sources} chosen={source} onChoose={(value) => change("from", value)} />
        <Select label="Duration" choices={durations} chosen={longer} onChoose={(value) => change("longer", value)} />
        <label>
          <input type="checkbox" checked={onlyFailed} onChange={() => change("failed", onlyFailed ? "" : "yes")} /> Only
          failed
        </label>
      </form>
      <Loaded of={found}>{(value) => <FoundTraces {...value} hidesVm={vm !== ""} />}</Loaded>
    </>
  );
}

function FoundTraces({ traces, silentNodes, hidesVm }: SearchTracesResponse & { readonly hidesVm: boolean }) {
  const shown = columns.filter((column) => !hidesVm || column !== vmColumn);
  return (
    <>
      {silentNodes.length === 0 ? null : (
        <p class="muted">Traces of {silentNodes.join(", ")} may be missing, because it does not respond.</p>
      )}
      {traces.length === 0 ? (
        <Empty>No trace matches.</Empty>
      ) : (
        <Table label="Traces" columns={shown} rows={traces} keyOf={({ traceId }) => traceId} />
      )}
      {traces.length < LIMIT ? null : <p class="muted">These are the newest {LIMIT}.</p>}
    </>
  );
}

const vmColumn: Column<TraceSummary> = {
  title: "VM",
  shownFrom: "medium",
  cell: ({ vmName }) => vmName !== "" && <Link href={vmPath(vmName)}>{vmName}</Link>,
};

const columns: readonly Column<TraceSummary>[] = [
  {
    title: "Trace",
    kind: "name",
    cell: ({ traceId, name }) => <Link href={tracePath(traceId)}>{shortName(name) || traceId}</Link>,
  },
  {
    title: "Result",
    cell: ({ failed }) => <StateMark state={failed ? "failed" : "ok"} kind={failed ? "failed" : "running"} />,
  },
  vmColumn,
  { title: "Service", shownFrom: "wide", cell: ({ service }) => service },
  { title: "Steps", kind: "number", shownFrom: "wide", cell: ({ spans }) => spans },
  { title: "Duration", kind: "number", cell: durationText },
  { title: "Began", shownFrom: "medium", cell: (trace) => <Began at={trace} /> },
];
