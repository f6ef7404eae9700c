/** A trace as a waterfall: which step took how long, and which one failed. */
import { useMemo, useState } from "preact/hooks";
import type { GetTraceResponse } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { doubtMark, doubtNotes } from "#view/call-spans.ts";
import { countText } from "#view/counts.ts";
import { firstRows, foldSpans } from "#view/fold-spans.ts";
import { tracePath } from "#view/paths.ts";
import { orderSpans, type TreeRow } from "#view/span-tree.ts";
import { shortDuration } from "#view/time.ts";
import { attributeLines, type Axis, durationText, shortName, timeAxis, toWaterfallSpans } from "#view/trace-texts.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import { type Loading, usePolled } from "../data/live-data.ts";
import { Link } from "../parts/link.tsx";
import { Loaded, Sentence } from "../parts/parts.tsx";

const MAXIMUM_INDENT = 10;
const SPANS_AT_ONCE = 300;
const INTERVAL_MS = 10_000;
const COLOURS = 4;

/** @param revision another one reads the trace again at once */
export function useTrace(traceId: string, revision = ""): Loading<GetTraceResponse> {
  const request = { subject: { case: "traceId", value: traceId } } as const;
  return usePolled(({ telemetry }, call) => telemetry.getTrace(request, call), {
    key: traceId,
    revision,
    intervalMs: INTERVAL_MS,
  });
}

export function Trace({ traceId, revision }: { readonly traceId: string; readonly revision: string }) {
  return <Loaded of={useTrace(traceId, revision)}>{(value) => <Waterfall key={traceId} trace={value} />}</Loaded>;
}

export function Waterfall({ trace }: { readonly trace: GetTraceResponse }) {
  const openId = parameterOf("step");
  const showsAll = parameterOf("all") !== "";
  const { rows, axis, folded, services, byId } = useMemo(() => {
    const short = foldSpans(trace.spans);
    const shown = showsAll ? trace.spans : short.spans;
    const spans = toWaterfallSpans(shown, false);
    const sources = new Map(shown.map((span) => [span.spanId, span]));
    return {
      rows: orderSpans(spans),
      axis: timeAxis(spans),
      folded: short.folded,
      // Nodes have one colour together, so that the guest stands out.
      services: [...new Set(spans.map((span) => span.party ?? sources.get(span.spanId)?.service))],
      byId: sources,
    };
  }, [trace, showsAll]);
  const [shownCount, setShownCount] = useState(() =>
    Math.max(SPANS_AT_ONCE, rows.findIndex(({ span }) => span.spanId === openId) + 1),
  );
  const shownRows = useMemo(() => firstRows(rows, shownCount), [rows, shownCount]);
  const failures = trace.spans.filter(({ error }) => error).length;
  const open = byId.get(openId);
  return (
    <>
      <div class="trace-summary">
        <p class="muted">
          {countText(trace.spans.length, "step")} in {shortDuration(axis.lengthNano / 1e6)}
          {failures === 0 ? "" : `, ${failures} failed`} · <code>{trace.traceId}</code>
        </p>
        {folded === "" ? null : (
          <label>
            <input type="checkbox" checked={showsAll} onChange={() => setParameters({ all: showsAll ? "" : "yes" })} />{" "}
            Show {folded}
          </label>
        )}
      </div>
      {trace.silentNodes.length === 0 ? null : (
        <p class="muted">Steps on {trace.silentNodes.join(", ")} may be missing, because it does not respond.</p>
      )}
      {trace.droppedSpans === 0n ? null : (
        <p class="muted">{countText(Number(trace.droppedSpans), "further step")} did not fit into the answer.</p>
      )}
      <div class="waterfall" data-calls={rows.some(({ span }) => span.party !== undefined)}>
        <div class="scale" aria-hidden="true">
          <span class="track">
            {[0, 0.25, 0.5, 0.75].map((share) => (
              <span key={share}>{share === 0 ? "0" : shortDuration((axis.lengthNano / 1e6) * share)}</span>
            ))}
          </span>
        </div>
        <ol>
          {shownRows.map((row, index) => {
            const { spanId } = row.span;
            const isOpen = open !== undefined && openId === spanId;
            return (
              <li
                key={`${index} ${spanId}`}
                data-failed={row.span.error}
                data-colour={services.indexOf(row.span.party ?? byId.get(spanId)?.service) % COLOURS}
              >
                <SpanRow
                  row={row}
                  axis={axis}
                  isOpen={isOpen}
                  onToggle={() => setParameters({ step: isOpen ? "" : spanId })}
                />
                {isOpen ? <SpanDetails span={open} /> : null}
              </li>
            );
          })}
        </ol>
      </div>
      {doubtNotes(rows.map(({ span }) => span)).map((note) => (
        <p key={note} class="muted small">
          {note}
        </p>
      ))}
      {rows.length === shownRows.length ? null : (
        <button type="button" onClick={() => setShownCount(shownCount + SPANS_AT_ONCE)}>
          Show more of {countText(rows.length - shownRows.length, "further step")}
        </button>
      )}
    </>
  );
}

interface SpanRowProps {
  readonly row: TreeRow;
  readonly axis: Axis;
  readonly isOpen: boolean;
  readonly onToggle: () => void;
}

function SpanRow({ row: { span, continues }, axis, isOpen, onToggle }: SpanRowProps) {
  const start = Number(span.startTimeUnixNano - axis.startTimeUnixNano) / axis.lengthNano;
  const length = Number(span.endTimeUnixNano - span.startTimeUnixNano) / axis.lengthNano;
  const indent = { paddingInlineStart: `${Math.min(continues.length, MAXIMUM_INDENT) * 0.75}rem` };
  return (
    <>
      <button type="button" aria-expanded={isOpen} onClick={onToggle}>
        <span class="name" style={indent}>
          {span.doubt && <span class="muted">{doubtMark(span)}</span>}
          {span.party && <b>{span.party} </b>}
          {span.error ? "✗ " : ""}
          {shortName(span.name)}
        </span>
        <span class="service">{span.service}</span>
        <span class="duration">{durationText(span)}</span>
        <span class="track" aria-hidden="true" data-waits={span.name.startsWith("vm.wait")}>
          <span style={{ insetInlineStart: `${start * 100}%`, width: `${length * 100}%` }} />
        </span>
      </button>
      {[...(span.error && span.statusMessage !== "" ? [span.statusMessage] : []), ...span.notes].map((text, index) => (
        <p key={index} class="message" style={indent}>
          {/* In a statement of MySQL, backticks enclose no command. */}
          {text.startsWith("waited for") ? <strong>{text}</strong> : <Sentence text={text} />}
        </p>
      ))}
    </>
  );
}

function SpanDetails({ span }: { readonly span: GetTraceResponse["spans"][number] }) {
  return (
    <ul class="notes">
      <li>
        {span.name}, recorded by {span.service}
        {span.nodeId === "" ? "" : ` on ${span.nodeId}`}
      </li>
      {span.links.map(({ relation, traceId }, index) => (
        <li key={index}>
          <Link href={tracePath(traceId)}>Show the linked trace{relation === "" ? "" : ` (${relation})`}</Link>
        </li>
      ))}
      {attributeLines(span).map((note) => (
        <li key={note}>{note}</li>
      ))}
    </ul>
  );
}
