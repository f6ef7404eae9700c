/** One chart. uPlot draws it; its title and figures are text, which follows the pointer and the arrow keys. */
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import UPlot from "uplot";
import { type Chart, type Charts, type ChartUnit, figureTexts, isBadNews } from "#view/usage-charts.ts";

const HEIGHT = 132;
const MARK_RADIUS = 8;
const DAY_MS = 86_400_000;
const TICK_STEPS_MS = [
  ...[1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720].map((minutes) => minutes * 60_000),
  ...[1, 2, 3, 7, 14, 30, 60, 90, 180].map((days) => days * DAY_MS),
];
const powersOfTwo = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);
/** An idle guest has flat lines at the bottom, not mountains of noise. */
const leastTops: Readonly<Record<ChartUnit, number>> = {
  cpus: 0.1,
  bytes: 1024 ** 2,
  bytesPerSecond: 1024,
  perSecond: 1,
  seconds: 0.001,
  plain: 1,
};

interface ChartProps {
  readonly chart: Chart;
  readonly all: Charts;
  /** Index of the time that all charts point at. Undefined: the newest. */
  readonly cursor: number | undefined;
  readonly onCursor: (index: number | undefined) => void;
  /** A click or Enter leads on from this time. */
  readonly onOpen: ((index: number) => void) | undefined;
}

/** On an axis of a day or more, the time alone would not say when it was. */
export function timeOnAxis(timeMs: number, { startMs, endMs }: Charts): string {
  const date = new Date(timeMs);
  if (endMs - startMs < DAY_MS / 2) return date.toLocaleTimeString("en-GB");
  return date.toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "short" });
}

function tickText(timeMs: number, stepMs: number): string {
  const date = new Date(timeMs);
  const isDay = stepMs >= DAY_MS || (date.getHours() === 0 && date.getMinutes() === 0);
  return date.toLocaleString("en-GB", isDay ? { day: "numeric", month: "short" } : { timeStyle: "short" });
}

export function UsageChart(props: ChartProps) {
  const { chart, all, cursor, onCursor, onOpen } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(undefined);
  const latest = useRef(props);
  latest.current = props;
  const isDark = useDarkScheme();
  const labels = chart.series.map(({ label }) => label).join();

  useLayoutEffect(() => {
    const element = box.current;
    if (element === null) return undefined;
    const created = new UPlot(
      optionsOf(element, () => latest.current),
      dataOf(latest.current),
      element,
    );
    const sizes = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    sizes.observe(element);
    plot.current = created;
    return () => {
      sizes.disconnect();
      created.destroy();
    };
  }, [labels, isDark]);
  useEffect(() => plot.current?.setData(dataOf(latest.current)), [all]);
  useEffect(() => {
    const timeMs = all.timesMs[cursor ?? -1];
    const left = timeMs === undefined ? -10 : (plot.current?.valToPos(timeMs, "x") ?? -10);
    if (plot.current?.cursor.idx !== (cursor ?? null)) plot.current?.setCursor({ left, top: 0 }, false);
  }, [cursor, all]);

  const last = all.timesMs.length - 1;
  const index = Math.min(last, cursor ?? last);
  const textOf = (value: number | null | undefined): string =>
    value === null || value === undefined ? "–" : figureTexts[chart.unit](value);
  const figures = chart.series.map(({ label, values }) => ({ label, text: textOf(values[index]) }));
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key === "Enter") return onOpen?.(index);
    const next = { ArrowLeft: index - 1, ArrowRight: index + 1, Home: 0, End: last }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    onCursor(Math.max(0, Math.min(last, next)));
  };
  // A finger moves no pointer before it taps, so the place of the click counts.
  const onClick = ({ clientX }: MouseEvent): void => {
    const { current } = plot;
    if (current !== undefined) onOpen?.(current.posToIdx(clientX - current.over.getBoundingClientRect().left));
  };
  return (
    <div class="chart" data-opens={onOpen !== undefined}>
      <h3>{chart.title}</h3>
      <ul class="legend">
        {figures.map(({ label, text }) => (
          <li key={label}>
            <strong>{text}</strong> {label}
          </li>
        ))}
      </ul>
      <div
        ref={box}
        role="slider"
        tabIndex={0}
        aria-label={`${chart.title} over time`}
        aria-valuemin={0}
        aria-valuemax={last}
        aria-valuenow={index}
        aria-valuetext={`${timeOnAxis(all.timesMs[index] ?? 0, all)}: ${figures.map(({ label, text }) => `${text} ${label}`).join(", ")}`}
        onKeyDown={onKeyDown}
        onClick={onClick}
        onBlur={() => onCursor(undefined)}
      />
    </div>
  );
}

function dataOf({ chart, all }: ChartProps): UPlot.AlignedData {
  return [[...all.timesMs], ...chart.series.map(({ values }) => [...values])];
}

/** A canvas cannot follow the styles by itself. */
function colourOf(element: HTMLElement, variable: string): string {
  element.style.color = `var(${variable})`;
  return getComputedStyle(element).color;
}

function optionsOf(element: HTMLElement, latest: () => ChartProps): UPlot.Options {
  const { unit, series } = latest().chart;
  const text = colourOf(element, "--muted");
  const line = colourOf(element, "--line");
  const surface = colourOf(element, "--surface");
  const red = colourOf(element, "--red");
  const axis = {
    stroke: text,
    font: "11px system-ui, sans-serif",
    grid: { stroke: line, width: 1 },
    ticks: { show: false },
  };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    ms: 1,
    padding: [2 * MARK_RADIUS + 4, 2 * MARK_RADIUS, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: {
      x: { range: () => [latest().all.startMs, latest().all.endMs] },
      y: { range: (_plot, _least, most) => [0, Math.max(leastTops[unit], most * 1.1 || 0)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 60,
        incrs: TICK_STEPS_MS,
        values: (_plot, timesMs, _axis, _space, stepMs) => timesMs.map((timeMs) => tickText(timeMs, stepMs)),
      },
      {
        ...axis,
        size: 68,
        space: 24,
        ...(unit.startsWith("bytes") && { incrs: powersOfTwo }),
        values: (_plot, values) => values.map((value) => (value === 0 ? "0" : figureTexts[unit](value))),
      },
    ],
    series: [
      {},
      ...series.map((_, index) => {
        const stroke = colourOf(element, `--series-${index + 1}`);
        // Lines differ in more than their colour.
        const look = index === 0 ? { fill: stroke.replace(/\)$/, ", 0.12)") } : { dash: index === 1 ? [6, 3] : [2, 3] };
        return { stroke, width: 1.5, ...look, points: { size: 4, fill: stroke, show: false, filter: lonePoints } };
      }),
    ],
    hooks: {
      draw: [(plot) => drawMarks(plot, latest().all, { text, surface, red })],
      setCursor: [({ cursor }) => cursor.event && latest().onCursor(cursor.idx ?? undefined)],
    },
  };
}

/** A figure between two gaps has no line. */
function lonePoints({ data }: UPlot, seriesIndex: number): number[] {
  const values = [...(data[seriesIndex] ?? [])];
  const isGap = (index: number): boolean => (values[index] ?? null) === null;
  return [...values.keys()].filter((index) => !isGap(index) && isGap(index - 1) && isGap(index + 1));
}

function drawMarks(
  plot: UPlot,
  { marks }: Charts,
  colours: Readonly<Record<"text" | "surface" | "red", string>>,
): void {
  const { ctx: canvas, bbox } = plot;
  const scale = devicePixelRatio;
  const centre = bbox.top - (MARK_RADIUS + 2) * scale;
  canvas.save();
  Object.assign(canvas, { strokeStyle: colours.text, lineWidth: scale, textAlign: "center", textBaseline: "middle" });
  canvas.font = `bold ${10 * scale}px system-ui, sans-serif`;
  for (const { number, timeMs, entries } of marks) {
    const x = Math.round(plot.valToPos(timeMs, "x", true));
    canvas.setLineDash([3 * scale, 3 * scale]);
    canvas.stroke(new Path2D(`M${x} ${centre}V${bbox.top + bbox.height}`));
    canvas.beginPath();
    canvas.arc(x, centre, MARK_RADIUS * scale, 0, 2 * Math.PI);
    canvas.fillStyle = entries.some(isBadNews) ? colours.red : colours.text;
    canvas.fill();
    canvas.fillStyle = colours.surface;
    canvas.fillText(String(number), x, centre + scale / 2);
  }
  canvas.restore();
}

function useDarkScheme(): boolean {
  const [query] = useState(() => matchMedia("(prefers-color-scheme: dark)"));
  const [isDark, setDark] = useState(query.matches);
  useEffect(() => {
    const update = (): void => setDark(query.matches);
    query.addEventListener("change", update);
    // The scheme may have changed since the first drawing.
    update();
    return () => query.removeEventListener("change", update);
  }, [query]);
  return isDark;
}
