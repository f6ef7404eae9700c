/** Formats a diagnosis for humans: a heading for each target, a line for each check, and the fix below it if needed. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import {
  CheckOutcome,
  type DiagnoseTelemetryResponse,
  DiagnoseTelemetryResponseSchema,
  type TelemetryCheck,
  type TelemetryDiagnosis,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { countText } from "#view/counts.ts";
import { shortDuration } from "#view/time.ts";
import type { Printer } from "./printer.ts";
import { plainStyle, type StyleName } from "./style.ts";
import type { TableLayout } from "./table.ts";
import { displayWidth, fit, printable } from "./text.ts";

type Word = readonly [text: string, style: StyleName];
const words: Readonly<Partial<Record<CheckOutcome, Word>>> = {
  [CheckOutcome.OK]: ["ok", "green"],
  [CheckOutcome.WARNING]: ["warning", "yellow"],
  [CheckOutcome.FAILED]: ["failed", "red"],
  [CheckOutcome.SKIPPED]: ["skipped", "dim"],
};
const unknownWord: Word = ["?", "dim"];
const OUTCOME_WIDTH = 7;
const SIGNAL_WIDTH = 7;
const TIME_WIDTH = 6;
/** Minimum width of a message on narrow terminals. */
const LEAST_MESSAGE_WIDTH = 24;

interface DoctorColumns {
  readonly stepWidth: number;
  /** Checks have a signal and a duration. */
  readonly hasSignals: boolean;
}

const TELEMETRY_COLUMNS: DoctorColumns = { stepWidth: "configuration".length, hasSignals: true };

/** Prints everything, and returns the findings of the checks that failed. */
export async function showDiagnosis(
  responses: AsyncIterable<DiagnoseTelemetryResponse> | Iterable<DiagnoseTelemetryResponse>,
  printer: Printer,
  columns = TELEMETRY_COLUMNS,
): Promise<readonly string[]> {
  const view = createView(printer.layout, columns);
  const findings: string[] = [];
  let isDone = false;
  for await (const response of responses) {
    const { event } = response;
    await printer.streamed(DiagnoseTelemetryResponseSchema, response, () => {
      if (event.case === "check") return view.checkLines(event.value);
      return event.case === "diagnosis" ? view.diagnosisLines(event.value) : [];
    });
    if (event.case === "check" && event.value.outcome === CheckOutcome.FAILED) findings.push(event.value.finding);
    isDone ||= event.case === "diagnosis";
  }
  if (!isDone) throw new BlixardError("NODE_UNREACHABLE", "the node ended the diagnosis before it was complete");
  return findings;
}

function createView({ width = Infinity, style = plainStyle }: TableLayout, { stepWidth, hasSignals }: DoctorColumns) {
  const shownFixes = new Set<string>();
  let lastTarget: string | undefined;
  /** True once test data was sent that the user can look for. */
  let hasSent = false;

  function checkLines(check: TelemetryCheck): readonly string[] {
    hasSent ||= check.step === "acknowledge";
    const [word, colour] = words[check.outcome] ?? unknownWord;
    const signal = [fit(printable(check.signal), SIGNAL_WIDTH), style("dim", fit(timeOf(check), TIME_WIDTH, "right"))];
    const columns = [
      style(colour, fit(word, OUTCOME_WIDTH)),
      fit(printable(check.step), stepWidth),
      ...(hasSignals ? signal : []),
    ];
    const widths = OUTCOME_WIDTH + stepWidth + (hasSignals ? SIGNAL_WIDTH + TIME_WIDTH : 0);
    const indent = " ".repeat(2 + widths + 2 * columns.length);
    const wrapped = (text: string) => wrap(printable(text), Math.max(LEAST_MESSAGE_WIDTH, width - indent.length));
    const [first = "", ...rest] = wrapped(check.message);
    const below = [...rest, ...fixLines(check, wrapped)].map((line) => indent + line);
    return [...heading(check.target), `  ${columns.join("  ")}  ${first}`.trimEnd(), ...below];
  }

  function diagnosisLines({ ok, warnings, failed, skipped, outcome, traceId }: TelemetryDiagnosis): readonly string[] {
    const [word, colour] = words[outcome] ?? unknownWord;
    const counts = [`${ok} ok`, countText(warnings, "warning"), `${failed} failed`, `${skipped} skipped`].join(", ");
    const trace = hasSent ? ` The canaries' trace is ${printable(traceId)}.` : "";
    return ["", `${style(colour, word)}: ${counts}.${trace}`];
  }

  function heading(target: string): readonly string[] {
    if (target === lastTarget) return [];
    const isFirst = lastTarget === undefined;
    lastTarget = target;
    return [...(isFirst ? [] : [""]), style("bold", printable(target))];
  }

  /** Shows each fix once, because several signals often fail for the same reason. */
  function fixLines({ finding, fix }: TelemetryCheck, wrapped: (text: string) => readonly string[]): readonly string[] {
    if (finding === "") return [];
    const [first = "", ...rest] = wrapped(`${finding}: ${shownFixes.has(fix) ? "as above" : fix}`);
    shownFixes.add(fix);
    return [first.replace(finding, (text) => style("bold", text)), ...rest];
  }

  return { checkLines, diagnosisLines };
}

function timeOf({ duration }: TelemetryCheck): string {
  const timeMs = duration === undefined ? 0 : durationMs(duration);
  return timeMs > 0 ? shortDuration(timeMs) : "";
}

/** Breaks at spaces. A word that is too long stays whole, because it may be a URL to copy. */
export function wrap(text: string, width: number): readonly string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && displayWidth(line) + 1 + displayWidth(word) > width) {
      lines.push(line);
      line = word;
    } else {
      line = line === "" ? word : `${line} ${word}`;
    }
  }
  return [...lines, line];
}
