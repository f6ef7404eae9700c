/** Quotes words for a POSIX shell, separated by spaces. */
export function quoteWordsForShell(words: readonly string[]): string {
  return words.map(quoteForShell).join(" ");
}

/** Quotes a word for a POSIX shell. */
export function quoteForShell(word: string): string {
  return /^[A-Za-z0-9_@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
}
