/** Shows progress on stderr: on a terminal, one line that is redrawn; otherwise, a line for every change. */
import type { CliIo } from "../io.ts";
import { chooseStyle, supportsUnicode } from "./style.ts";
import { shortDuration } from "#view/time.ts";
import { printable, truncate } from "./text.ts";

/** Disposing of it removes the redrawn line. */
export interface Progress extends Disposable {
  /** `state` is one word, `detail` the reason. */
  update(state: string, detail: string): void;
  /** Prints a line that stays, for information that the user should act on. */
  note(text: string): void;
}

const REDRAW_INTERVAL_MS = 100;
const FRAMES = { unicode: ["⠋", "⠙", "⠹", "⠸", "⠼", "⠴", "⠦", "⠧", "⠇", "⠏"], ascii: ["|", "/", "-", "\\"] } as const;

export function createProgress(io: CliIo, subject: string): Progress {
  return io.stderr.isTerminal && io.environment["TERM"] !== "dumb"
    ? createSpinner(io, subject)
    : createLines(io, subject);
}

function createLines(io: CliIo, subject: string): Progress {
  let last = "";
  return {
    update: (state, detail) => {
      const line = stateLine(subject, state, detail);
      if (line === last) return;
      last = line;
      write(io, `${line}\n`);
    },
    note: (text) => write(io, `${printable(text)}\n`),
    [Symbol.dispose]: () => {},
  };
}

function createSpinner(io: CliIo, subject: string): Progress {
  const style = chooseStyle(io.stderr, io.environment);
  const frames = supportsUnicode(io.environment) ? FRAMES.unicode : FRAMES.ascii;
  const startTimeMs = io.now();
  let line = stateLine(subject, "", "");
  let frame = 0;
  const draw = (): void => {
    const elapsed = shortDuration(Math.round((io.now() - startTimeMs) / 100) * 100);
    const text = truncate(`${line}  ${elapsed}`, io.stderr.columns - 3);
    write(io, `\r\u001B[2K${style("cyan", frames[frame++ % frames.length] ?? "")} ${text}`);
  };
  const timer = setInterval(draw, REDRAW_INTERVAL_MS);
  return {
    update: (state, detail) => {
      line = stateLine(subject, state, detail);
      draw();
    },
    note: (text) => {
      write(io, `\r\u001B[2K${printable(text)}\n`);
      draw();
    },
    [Symbol.dispose]: () => {
      clearInterval(timer);
      write(io, "\r\u001B[2K");
    },
  };
}

function stateLine(subject: string, state: string, detail: string): string {
  return printable(`${subject}: ${state}${detail === "" ? "" : ` (${detail})`}`);
}

/** A problem with showing progress must not fail the command. */
function write(io: CliIo, text: string): void {
  io.stderr.write(text).catch(() => {});
}
