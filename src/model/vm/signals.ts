/** The names and numbers of signals in guests, which are Linux on x86-64. Pure. */

/** The first has the number 1. */
const NAMES = [
  ...["HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM"],
  ...["TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF"],
  ...["WINCH", "IO", "PWR", "SYS"],
];
const OTHER_NAMES: ReadonlyMap<string, string> = new Map([
  ["IOT", "ABRT"],
  ["CLD", "CHLD"],
  ["POLL", "IO"],
]);
/** C libraries on Linux begin at this number. */
const FIRST_REAL_TIME_SIGNAL = 34;
const LAST_SIGNAL = 64;

/** Accepts what Docker accepts: `SIGTERM`, `term`, `15` or `SIGRTMIN+3`. Undefined: there is no such signal. */
export function signalNumberOf(text: string): number | undefined {
  const name = text.replace(/^SIG/i, "").toUpperCase();
  const [, end, offset = 0] = /^RT(MIN|MAX)([+-]\d{1,2})?$/.exec(name) ?? [];
  const signal =
    end === undefined
      ? NAMES.indexOf(OTHER_NAMES.get(name) ?? name) + 1 || Number(/^\d+$/.exec(name)?.[0])
      : (end === "MIN" ? FIRST_REAL_TIME_SIGNAL : LAST_SIGNAL) + Number(offset);
  return signal >= 1 && signal <= LAST_SIGNAL ? signal : undefined;
}

/** Real-time signals have no names. */
export function signalNameOf(signal: number): string {
  return `SIG${NAMES[signal - 1] ?? signal}`;
}
