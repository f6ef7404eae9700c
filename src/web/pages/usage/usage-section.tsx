/** Shows the usage of a VM or node over time, with its events marked on every chart. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import type { UsageHistory } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Period } from "#model/calls/call-query.ts";
import { type Charts, isBadNews, periodOfPoint, planCharts } from "#view/usage-charts.ts";
import { navigate, parameterOf, setParameters } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import type { NodeCalls } from "../data/node-calls.ts";
import { Choices, Loaded, Section, Sentence } from "../parts/parts.tsx";
import { timeOnAxis, UsageChart } from "./chart.tsx";

/** Nodes measure this often. */
export const USAGE_INTERVAL_MS = 10_000;
const ranges = [
  [900, "15 min"],
  [3_600, "1 h"],
  [21_600, "6 h"],
  [86_400, "1 d"],
  [604_800, "7 d"],
  [2_592_000, "30 d"],
  [31_536_000, "1 y"],
] as const;

interface UsageSectionProps<T> {
  readonly load: (calls: NodeCalls, history: { seconds: bigint }, call: { readonly signal: AbortSignal }) => Promise<T>;
  readonly entries: readonly TimelineEntry[] | undefined;
  /** The note is shown below the charts. */
  readonly note?: string;
  /** The present figures, above the charts. */
  readonly children: (usage: T) => ComponentChildren;
}

/** Loads figures again and again, for the range of time that the address names. `choices` changes that range. */
export function useHistory<T>(load: UsageSectionProps<T>["load"]) {
  const [seconds] = ranges.find(([known]) => String(known) === parameterOf("range")) ?? ranges[0];
  const setSeconds = (chosen: number): void => setParameters({ range: String(chosen) });
  const loading = usePolled((calls, call) => load(calls, { seconds: BigInt(seconds) }, call), {
    revision: String(seconds),
    intervalMs: USAGE_INTERVAL_MS,
  });
  const choices = <Choices label="Time range" choices={ranges} chosen={seconds} onChoose={setSeconds} />;
  return { loading, rangeMs: seconds * 1000, choices };
}

export function UsageSection<T extends { readonly history?: UsageHistory | undefined }>(props: UsageSectionProps<T>) {
  const { entries, note = "" } = props;
  const { loading, rangeMs, choices } = useHistory(props.load);
  const history = loading.value?.history;
  const all = useMemo(() => planCharts(history?.points ?? [], entries ?? [], rangeMs), [history, entries, rangeMs]);
  return (
    <Section title="Usage" aside={choices}>
      <Loaded of={loading}>
        {(value) => (
          <>
            <div class="bars">{props.children(value)}</div>
            {all.charts.length === 0 ? (
              <p class="muted">Nothing was measured in this time. Nodes measure running guests every 10 seconds.</p>
            ) : (
              <>
                <ChartGrid all={all} note={`100% is one CPU. ${note}`} />
                <MarkList of={all} />
              </>
            )}
          </>
        )}
      </Loaded>
    </Section>
  );
}

interface ChartGridProps {
  readonly all: Charts;
  readonly note: string;
  /** Returns the page with the requests of a time. */
  readonly pathOf?: (period: Period) => string;
}

export function ChartGrid({ all, note, pathOf }: ChartGridProps) {
  const [cursor, setCursor] = useState<number>();
  const open = pathOf && ((index: number) => navigate(pathOf(periodOfPoint(all, index))));
  return (
    <>
      <div class="charts">
        {all.charts.map((chart) => (
          <UsageChart key={chart.title} chart={chart} all={all} cursor={cursor} onCursor={setCursor} onOpen={open} />
        ))}
      </div>
      <p class="muted small">
        Figures of {timeOnAxis(all.timesMs.at(cursor ?? -1) ?? all.endMs, all)}.{" "}
        {open && "Click a chart, or press Enter, to see the requests of that time. "}
        {note}
      </p>
    </>
  );
}

export function MarkList({ of: all }: { readonly of: Charts }) {
  if (all.marks.length === 0 || all.charts.length === 0) return null;
  return (
    <ol class="marks" aria-label="Events on the charts">
      {all.marks.map(({ number, timeMs, entries }) => (
        <li key={number}>
          <span class="number" data-bad={entries.some(isBadNews)}>
            {number}
          </span>
          <span class="muted">{timeOnAxis(timeMs, all)}</span>
          <span>
            <Sentence text={entries.map(({ message }) => message).join("; ")} />
          </span>
        </li>
      ))}
    </ol>
  );
}
