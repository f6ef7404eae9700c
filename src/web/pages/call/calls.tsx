/** Shows what `blixard calls` does, with charts and a map. Any page can have these parts, given the name of its subject. */
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import type { CallRow, ListCallsResponse } from "#gen/api/blixard/v1/call_pb.ts";
import { callOrders, callQueryLimits } from "#model/calls/call-query.ts";
import { planCallCharts } from "#view/call-charts.ts";
import { askForCalls, attributesOfRow, parseComparison, periodOf } from "#view/call-choice.ts";
import { planCallMap, subjectOfEnd } from "#view/call-map.ts";
import {
  callColumns,
  callNotes,
  callsHeading,
  createEndTexts,
  NO_CALLS,
  operationText,
  unreadNotes,
} from "#view/call-texts.ts";
import { countText } from "#view/counts.ts";
import { requestsPath } from "#view/paths.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import { usePolled, useSettled } from "../data/live-data.ts";
import { MapPicture } from "../network/network-map.tsx";
import { Link } from "../parts/link.tsx";
import { Empty, Loaded, Paragraph, Section, Select, Sentence, Warnings } from "../parts/parts.tsx";
import { periodInAddress, PeriodPicker, timesOf } from "../parts/period-picker.tsx";
import { type Column, PAGE_LENGTH, Table } from "../parts/table.tsx";
import { ChartGrid } from "../usage/usage-section.tsx";

interface SubjectProps {
  /** As for `blixard calls`, for example `stack/shop/web`. */
  readonly name: string;
}

interface FoundProps {
  readonly found: ListCallsResponse;
}

const INTERVAL_MS = 10_000;
/** The page with a statement's traces shows all of it. */
const SHOWN_LENGTH = 200;
const times = [
  ["15m", "Last 15 minutes"],
  ["6h", "Last 6 hours"],
  ["24h", "Last day"],
  ["7d", "Last week"],
  ["30d", "Last 30 days"],
] as const;
const comparisons = [
  ["", "No comparison"],
  ["previous", "Compare with the period before"],
  ["1d", "Compare with a day earlier"],
  ["7d", "Compare with a week earlier"],
  ["versions", "Compare with the version before"],
] as const;
const orders = [
  ["calls", "Most calls first"],
  ["failures", "Most failures first"],
  ["slowest", "Slowest first"],
] as const;

/** @param children come first */
export function CallFilters({ name, children }: SubjectProps & { readonly children?: ComponentChildren }) {
  const compare = parameterOf("compare");
  const hasVersions = name !== "" && !/^stack\/[^/]*$/.test(name);
  const choices = new Map<string, string>(comparisons.filter(([word]) => hasVersions || word !== "versions"));
  if (!choices.has(compare)) choices.set(compare, `Compare with ${compare}`);
  const isOfVersions = parseComparison(compare)?.kind === "version";
  // The default period of versions is a week.
  const periods = isOfVersions ? times.filter(([age]) => age !== "7d") : times;
  return (
    <form class="filters" role="search" aria-label="Calls" onSubmit={(event) => event.preventDefault()}>
      {children}
      <PeriodPicker label="Period" choices={[["", isOfVersions ? "Last week" : "Last hour"], ...periods]} />
      <Select
        label="Comparison"
        choices={[...choices]}
        chosen={compare}
        onChoose={(word) => setParameters({ compare: word })}
      />
      <input
        type="search"
        aria-label="Search calls"
        maxLength={callQueryLimits.textLength}
        placeholder="Endpoint or statement"
        value={parameterOf("q")}
        onInput={({ currentTarget }) => setParameters({ q: currentTarget.value })}
      />
    </form>
  );
}

export function CallSections({ name }: SubjectProps) {
  const [period, compare, text] = [periodInAddress(), parameterOf("compare"), useSettled(parameterOf("q").trim())];
  const order = callOrders.find((word) => word === parameterOf("sort"));
  const loading = usePolled(
    ({ usage }, call) => {
      const choice = { name, text, order, comparison: parseComparison(compare), version: 0, limit: PAGE_LENGTH };
      return askForCalls(
        (request) => usage.listCalls(request, call),
        { ...choice, ...timesOf(period), withPoints: true },
        Date.now(),
      );
    },
    { key: JSON.stringify([name, period, compare]), revision: `${order} ${text}`, intervalMs: INTERVAL_MS },
  );
  return (
    <Loaded of={loading}>
      {(found) => (
        <>
          <Paragraph class="muted" text={[callsHeading(found), ...unreadNotes(found)].join(" ")} />
          <Warnings of={callNotes(found)} />
          {found.links.length === 0 ? (
            <Empty>{NO_CALLS}</Empty>
          ) : (
            <>
              <CallCharts found={found} name={name} />
              <CallMap found={found} name={name} />
              <CallTable found={found} order={order ?? ""} />
            </>
          )}
        </>
      )}
    </Loaded>
  );
}

function CallCharts({ found, name }: FoundProps & SubjectProps) {
  const all = useMemo(() => planCallCharts(found), [found]);
  // The spans of a database's calls are those of its clients, so only a service with requests narrows the list.
  const own = found.links.find(({ callee }) => callee !== undefined && subjectOfEnd(callee) === name)?.callee;
  const of = own?.name && found.points.some(({ requests }) => requests?.calls) ? `${own.kind}/${own.name}` : "";
  if (all.charts.length === 0) return null;
  return (
    <div class="calls">
      <Section title="Over time">
        <ChartGrid all={all} note="" pathOf={(period) => requestsPath(period, { of })} />
      </Section>
    </div>
  );
}

function CallMap({ found, name }: FoundProps & SubjectProps) {
  const map = useMemo(() => planCallMap(found), [found]);
  function pathOf(of: string): string {
    const kept = ["since", "until"].map((parameter) => [parameter, parameterOf(parameter)]);
    return `/calls?${new URLSearchParams([["of", of], ...kept.filter(([, value]) => value !== "")]).toString()}`;
  }
  if (map.ends.length === 0) return null;
  return (
    <Section title="Map" aside={<p>A thicker line takes more time.</p>}>
      <MapPicture
        label="Map of the calls"
        map={map}
        describe={({ text, subject, isFailing }) => ({
          text,
          like: isFailing ? "failed" : subject !== "" && subject === name ? "chosen" : undefined,
          path: subject && pathOf(subject),
        })}
      />
      {map.hiddenCount > 0 && <p class="muted">The map has no room for {countText(map.hiddenCount, "more name")}.</p>}
    </Section>
  );
}

function CallTable({ found, order }: FoundProps & { readonly order: string }) {
  const { rows, rowCount, baseline } = found;
  const nameOf = createEndTexts(found);
  function callOf(row: CallRow) {
    const text = operationText(row);
    const filter = { attributes: attributesOfRow(row, found), failed: order === "failures" };
    return (
      <>
        <Link href={requestsPath(periodOf(found.period), filter)}>
          <code>{text.length > SHOWN_LENGTH ? `${text.slice(0, SHOWN_LENGTH)}…` : text}</code>
        </Link>
        <p class="small muted">
          <Sentence text={`${nameOf(row.caller)} → ${nameOf(row.callee)}`} />
        </p>
      </>
    );
  }
  const columns: readonly Column<CallRow>[] = [
    { title: "Call", kind: "name", cell: callOf },
    ...callColumns(baseline !== undefined).map(({ title, rank, text }): Column<CallRow> => {
      return { title, kind: "number", shownFrom: rank === 2 ? "wide" : undefined, cell: text };
    }),
  ];
  const first = baseline === undefined ? "Most time first" : "Largest change first";
  const select = (
    <Select
      label="Order of calls"
      choices={[["", first], ...orders]}
      chosen={order}
      onChoose={(sort) => setParameters({ sort })}
    />
  );
  return (
    <div class="calls">
      <Section title="Endpoints and statements" aside={select}>
        {rows.length === 0 ? (
          <Empty>No endpoint or statement has this text.</Empty>
        ) : (
          <Table
            label="Table of calls"
            columns={columns}
            rows={rows}
            keyOf={(row) => String(rows.indexOf(row))}
            stacks
          />
        )}
        <p class="muted small">
          Each call leads to its slowest traces. "Per request" divides the calls by the requests that their caller has
          served.
          {baseline && ' "Added" is the time that the calls took beyond what the same work took before.'}
          {rowCount > rows.length && ` Search to find any of ${countText(rowCount - rows.length, "more row")}.`}
        </p>
      </Section>
    </div>
  );
}
