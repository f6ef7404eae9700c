/** Parses lists of checksums in the formats of `sha256sum` and `sha256sum --tag`. Pure. */

/**
 * Returns the file's checksum in hexadecimal, or undefined. A list with a single checksum applies to any name, because
 * sites often publish "latest" files with the checksum of the current version.
 * @param name name of the file, without a directory
 */
export function findChecksum(list: string, name: string, algorithm: "sha256" | "sha512"): string | undefined {
  const digits = algorithm === "sha256" ? 64 : 128;
  const sums = list
    .split("\n")
    .map(parseLine)
    .filter(({ hex }) => hex.length === digits);
  const found = sums.find(({ file }) => file === name) ?? (sums.length === 1 ? sums[0] : undefined);
  return found?.hex.toLowerCase();
}

function parseLine(line: string): { readonly file: string; readonly hex: string } {
  const plain = /^([0-9a-f]+)(?:\s+\*?(.+?))?\s*$/i.exec(line);
  const tagged = /^[a-z0-9]+\s*\((.+)\)\s*=\s*([0-9a-f]+)\s*$/i.exec(line);
  const file = plain?.[2] ?? tagged?.[1] ?? "";
  const hex = plain?.[1] ?? tagged?.[2] ?? "";
  return { file: file.replace(/^.*\//, ""), hex };
}
