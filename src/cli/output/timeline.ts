/** Formats a timeline: a sentence with the answer, then who did what, when and why. */
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import type { TableLayout } from "./table.ts";
import { plainStyle } from "./style.ts";
import { displayWidth, fit, printable } from "./text.ts";
import { secondText } from "#view/time.ts";

interface Explained {
  readonly summary: string;
  readonly entries: readonly TimelineEntry[];
}

export function timelineLines({ summary, entries }: Explained, { style = plainStyle }: TableLayout): readonly string[] {
  const actorWidth = Math.max(0, ...entries.map(({ actor }) => displayWidth(printable(actor))));
  const lines = entries.flatMap(({ time, actor, message, reasons, traceId }) => {
    const start = `${secondText(time)}  ${fit(printable(actor), actorWidth)}  `;
    const indent = " ".repeat(displayWidth(start));
    return [
      `${start}${printable(message)}`,
      ...reasons.map((reason) => `${indent}  ${printable(reason)}`),
      ...(traceId === "" ? [] : [`${indent}  ${style("dim", `trace ${printable(traceId)}`)}`]),
    ];
  });
  return [style("bold", printable(summary)), "", ...lines];
}
