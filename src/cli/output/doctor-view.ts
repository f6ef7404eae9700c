/** Formats a diagnosis for humans: a heading for each target, a line for each check, and the fix below it if needed. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { BlixardError } from "#base/errors.ts";
import {
  CheckOutcome,
  type DiagnoseTelemetryResponse,
  DiagnoseTelemetryResponseSchema,
  type TelemetryCheck,
  type TelemetryDiagnosis,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { countText } from "#view/counts.ts";
import type { Printer } from "./printer.ts";
import { plainStyle, type Style, type StyleName } from "./style.ts";
import type { TableLayout } from "./table.ts";
import { displayWidth, fit, printable } from "./text.ts";
import { shortDuration } from "#view/time.ts";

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
  view: DoctorView,
  printer: Printer,
): Promise<readonly string[]> {
  const findings: string[] = [];
  let isDone = false;
  for await (const response of responses) {
    const { event } = response;
    await printer.streamed(DiagnoseTelemetryResponseSchema, response, () => {
      if (event.case === "check") return view.check(event.value);
      return event.case === "diagnosis" ? view.diagnosis(event.value) : [];
    });
    if (event.case === "check" && event.value.outcome === CheckOutcome.FAILED) findings.push(event.value.finding);
    isDone ||= event.case === "diagnosis";
  }
  if (!isDone) throw new BlixardError("NODE_UNREACHABLE", "the node ended the diagnosis before it was complete");
  return findings;
}

export class DoctorView {
  readonly #width: number | undefined;
  readonly #style: Style;
  readonly #columns: DoctorColumns;
  #target: string | undefined;
  readonly #shownFixes = new Set<string>();
  /** Whether test data was sent that the user can look for. */
  #sent = false;

  constructor({ width, style = plainStyle }: TableLayout, columns = TELEMETRY_COLUMNS) {
    this.#columns = columns;
    this.#width = width;
    this.#style = style;
  }

  check(check: TelemetryCheck): readonly string[] {
    this.#sent ||= check.step === "acknowledge";
    const [word, colour] = words[check.outcome] ?? unknownWord;
    const { stepWidth, hasSignals } = this.#columns;
    const signal = [
      fit(printable(check.signal), SIGNAL_WIDTH),
      this.#style("dim", fit(timeOf(check), TIME_WIDTH, "right")),
    ];
    const columns = [
      this.#style(colour, fit(word, OUTCOME_WIDTH)),
      fit(printable(check.step), stepWidth),
      ...(hasSignals ? signal : []),
    ];
    const widths = OUTCOME_WIDTH + stepWidth + (hasSignals ? SIGNAL_WIDTH + TIME_WIDTH : 0);
    const indent = " ".repeat(2 + widths + 2 * columns.length);
    const [first = "", ...rest] = this.#wrapped(check.message, indent);
    return [
      ...this.#heading(check.target),
      `  ${columns.join("  ")}  ${first}`.trimEnd(),
      ...rest.map((line) => indent + line),
      ...this.#fix(check, indent, (text) => this.#style("bold", text)),
    ];
  }

  diagnosis({ ok, warnings, failed, skipped, outcome, traceId }: TelemetryDiagnosis): readonly string[] {
    const [word, colour] = words[outcome] ?? unknownWord;
    const counts = [`${ok} ok`, countText(warnings, "warning"), `${failed} failed`, `${skipped} skipped`].join(", ");
    const trace = this.#sent ? ` The canaries' trace is ${printable(traceId)}.` : "";
    return ["", `${this.#style(colour, word)}: ${counts}.${trace}`];
  }

  #heading(target: string): readonly string[] {
    if (target === this.#target) return [];
    const isFirst = this.#target === undefined;
    this.#target = target;
    return [...(isFirst ? [] : [""]), this.#style("bold", printable(target))];
  }

  /** Shows each fix once, because several signals often fail for the same reason. */
  #fix({ finding, fix }: TelemetryCheck, indent: string, emphasize: (text: string) => string): readonly string[] {
    if (finding === "") return [];
    const isKnown = this.#shownFixes.has(fix);
    this.#shownFixes.add(fix);
    const [first = "", ...rest] = this.#wrapped(isKnown ? `${finding}: as above` : `${finding}: ${fix}`, indent);
    return [indent + first.replace(finding, emphasize), ...rest.map((line) => indent + line)];
  }

  #wrapped(text: string, indent: string): readonly string[] {
    const shown = printable(text);
    return this.#width === undefined
      ? [shown]
      : wrap(shown, Math.max(LEAST_MESSAGE_WIDTH, this.#width - indent.length));
  }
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
