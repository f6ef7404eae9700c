/** Search in the traces that the nodes keep, and one trace. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { ComponentChildren } from "preact";
import type { TraceSummary } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { tracePath, vmPath } from "#view/paths.ts";
import { shortDuration } from "#view/time.ts";
import { shortName } from "#view/trace-texts.ts";
import { setSearch } from "../data/address.ts";
import { usePolled, useSettled } from "../data/live-data.ts";
import { Empty, Loaded, PageHeader, Section, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Trace } from "./waterfall.tsx";

const LIMIT = 100;
const INTERVAL_MS = 10_000;
const durationsMs = [100, 1_000, 10_000];

export function TracePage({ traceId }: { readonly traceId: string }) {
  return (
    <>
      <PageHeader title="Trace" />
      <Section title="Steps">
        <Trace traceId={traceId} />
      </Section>
    </>
  );
}

export function TracesPage({ search }: { readonly search: string }) {
  const given = new URLSearchParams(search);
  const change = (name: string, value: string): void => {
    if (value === "") given.delete(name);
    else given.set(name, value);
    setSearch(given.size === 0 ? "" : `?${given.toString()}`);
  };
  const [text, onlyFailed] = [given.get("q") ?? "", given.has("failed")];
  const minimumMs = durationsMs.find((known) => String(known) === given.get("longer")) ?? 0;
  return (
    <>
      <PageHeader title="Traces">
        <p class="muted">
          Commands, the cluster's own work, and the programs in guests. The nodes keep the newest ones.
        </p>
      </PageHeader>
      <form class="filters" role="search" onSubmit={(event) => event.preventDefault()}>
        <input
          type="search"
          aria-label="Search traces"
          placeholder="Step, service, VM or trace ID"
          value={text}
          onInput={({ currentTarget }) => change("q", currentTarget.value)}
        />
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
      <FoundTraces text={useSettled(text.trim())} onlyFailed={onlyFailed} minimumMs={minimumMs} />
    </>
  );
}

interface FoundTracesProps {
  readonly text?: string;
  /** Its ID. */
  readonly vm?: string;
  readonly onlyFailed?: boolean;
  readonly minimumMs?: number;
}

export function FoundTraces({
  text = "",
  vm = "",
  onlyFailed = false,
  minimumMs = 0,
}: FoundTracesProps): ComponentChildren {
  const minimumDuration = { seconds: BigInt(Math.floor(minimumMs / 1000)), nanos: (minimumMs % 1000) * 1e6 };
  const request = { text, vm, onlyFailed, minimumDuration, limit: LIMIT };
  const found = usePolled(({ telemetry }, call) => telemetry.searchTraces(request, call), {
    revision: JSON.stringify([text, vm, onlyFailed, minimumMs]),
    intervalMs: INTERVAL_MS,
  });
  return (
    <Loaded of={found}>
      {({ traces, silentNodes }) => (
        <>
          {silentNodes.length === 0 ? null : (
            <p class="muted">Traces of {silentNodes.join(", ")} may be missing, because it does not respond.</p>
          )}
          {traces.length === 0 ? (
            <Empty>No trace matches.</Empty>
          ) : (
            <Table label="Traces" columns={columns} rows={traces} keyOf={({ traceId }) => traceId} />
          )}
          {traces.length < LIMIT ? null : <p class="muted">These are the newest {LIMIT}.</p>}
        </>
      )}
    </Loaded>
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
  {
    title: "Began",
    shownFrom: "medium",
    cell: ({ startTimeUnixNano }) => <Time at={timestampFromMs(Number(startTimeUnixNano / 1_000_000n))} />,
  },
];
