/** Writes the text of a file mount, and recognises the files whose writes a user would miss. Pure. */

const DATA_FILES = [
  /\.(?:db|sqlite3?|duckdb|rdb|aof|log)$/i,
  /acme\.json$/i,
  // Redis Sentinel keeps its state in its configuration, and does not start unless it can write there.
  /sentinel[\d_-]*\.conf$/i,
  // The `database.yml` of Rails and a `seed-data.json` are only read.
  /(?:^|[\\/])(?:db|database|data|store)\.(?:jsonl?|csv|txt)$/i,
  /(?:^|[\\/._-])state\.(?:jsonl?|ya?ml|xml|txt)$/i,
];

export function hasNameOfData(file: string): boolean {
  return DATA_FILES.some((pattern) => pattern.test(file));
}

/** `readMount` accepts a writable file with the name of data only if the text says `:rw`. */
export function mountText(source: string, path: string, isReadOnly: boolean): string {
  return `${source}:${path}${isReadOnly ? ":ro" : hasNameOfData(source) ? ":rw" : ""}`;
}
