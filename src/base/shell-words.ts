/** Quotes words for a POSIX shell, separated by spaces. */
export function quoteWordsForShell(words: readonly string[]): string {
  return words.map(quoteForShell).join(" ");
}

/** Quotes a word for a POSIX shell. */
export function quoteForShell(word: string): string {
  return /^[A-Za-z0-9_@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
}

/**
 * The part of a command that logs and spans may show, because its arguments may contain secrets. People also give a
 * whole line as one word, or begin it with a variable, as they would for a shell.
 */
export function programOfCommand([first = ""]: readonly string[]): string {
  return /^[^\s=]*/.exec(first.trimStart())?.[0] ?? "";
}

const QUOTED = /'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)/gs;
const WORD = /(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^\s'"\\])+/gs;

/** Splits a line as a POSIX shell does, but expands nothing. Undefined: a quote is not closed. */
export function splitShellWords(line: string): readonly string[] | undefined {
  if (line.replaceAll(WORD, "").trim() !== "") return undefined;
  const unquote = (_: string, single?: string, double?: string, escaped = ""): string =>
    single ?? double?.replaceAll(/\\([$`"\\])/g, "$1") ?? escaped;
  return (line.match(WORD) ?? []).map((word) => word.replaceAll(QUOTED, unquote));
}
