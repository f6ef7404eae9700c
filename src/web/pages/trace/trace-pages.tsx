/** Search in the traces that the nodes keep, and one trace. */
import { durationFromMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { SearchTracesResponse, Span, TraceSummary } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { tracePath, vmPath } from "#view/paths.ts";
import { shortDuration } from "#view/time.ts";
import { shortName } from "#view/trace-texts.ts";
import { keepProject, setSearch } from "../data/address.ts";
import { usePolled, useSettled } from "../data/live-data.ts";
import { Empty, Loaded, PageHeader, Section, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { useTrace, Waterfall } from "./waterfall.tsx";

const LIMIT = 100;
const INTERVAL_MS = 10_000;
const durationsMs = [100, 1_000, 10_000];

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
  const [name = "", project] = ["blixard.vm.name", "blixard.project.name"].map((key) =>
    attributes[key]?.value.value?.toString(),
  );
  return (
    <p class="muted">
      A trace{" "}
      {name === "" ? null : (
        <>
          of <a href={keepProject(vmPath(name), project)}>{name}</a>{" "}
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
  const change = (name: string, value: string): void => {
    if (value === "") given.delete(name);
    else given.set(name, value);
    setSearch(given.size === 0 ? "" : `?${given.toString()}`);
  };
  const [text, source, onlyFailed] = [given.get("q") ?? "", given.get("from") ?? "", given.has("failed")];
  const minimumMs = durationsMs.find((known) => String(known) === given.get("longer")) ?? 0;
  const request = {
    ...{ text: useSettled(text.trim()), vm, onlyFailed, limit: LIMIT },
    ...{ withoutGuests: source === "cluster", withoutNodes: source === "programs" },
    minimumDuration: durationFromMs(minimumMs),
  };
  const found = usePolled(({ telemetry }, call) => telemetry.searchTraces(request, call), {
    revision: JSON.stringify([request.text, vm, source, onlyFailed, minimumMs]),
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
        <select
          aria-label="Source"
          value={source}
          onChange={({ currentTarget }) => change("from", currentTarget.value)}
        >
          <option value="">All sources</option>
          <option value="cluster">Commands and the cluster</option>
          <option value="programs">Programs in guests</option>
        </select>
        <select
          aria-label="Duration"
          value={minimumMs || ""}
          onChange={({ currentTarget }) => change("longer", currentTarget.value)}
        >
          <option value="">Any duration</option>
          {durationsMs.map((durationMs) => (
            <option key={durationMs} value={durationMs}>
              At least {durationMs < 1000 ? `${durationMs} ms` : `${durationMs / 1000} s`}
            </option>
          ))}
        </select>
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
  const shown = columns.filter(({ title }) => !hidesVm || title !== "VM");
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

const columns: readonly Column<TraceSummary>[] = [
  {
    title: "Trace",
    kind: "name",
    cell: ({ traceId, name }) => <a href={tracePath(traceId)}>{shortName(name) || traceId}</a>,
  },
  {
    title: "Result",
    cell: ({ failed }) => <StateMark state={failed ? "failed" : "ok"} kind={failed ? "failed" : "running"} />,
  },
  { title: "VM", shownFrom: "medium", cell: ({ vmName }) => vmName !== "" && <a href={vmPath(vmName)}>{vmName}</a> },
  { title: "Service", shownFrom: "wide", cell: ({ service }) => service },
  { title: "Steps", kind: "number", shownFrom: "wide", cell: ({ spans }) => spans },
  {
    title: "Duration",
    kind: "number",
    cell: ({ startTimeUnixNano, endTimeUnixNano }) => shortDuration(Number(endTimeUnixNano - startTimeUnixNano) / 1e6),
  },
  { title: "Began", shownFrom: "medium", cell: (trace) => <Began at={trace} /> },
];
