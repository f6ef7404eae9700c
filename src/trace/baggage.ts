/**
 * Parses W3C Baggage: entries that are passed along with a trace context. The input is untrusted, so parsing it takes
 * limited time for any size. Entries that do not fit or are malformed are dropped completely, never truncated. Source:
 * W3C Baggage (format, limits of section 3.3.2, percent-encoding).
 */

export interface BaggageMember {
  /** A token of RFC 7230. */
  readonly key: string;
  /** Percent-decoded. */
  readonly value: string;
  /** Unchanged, each with its leading `;`. Empty if there are none. */
  readonly properties: string;
}

export interface BaggageReading {
  /** Keys are unique: if a key is repeated, the last value counts. */
  readonly members: readonly BaggageMember[];
  /** Number of malformed entries. */
  readonly malformed: number;
  /** Number of entries above the limits. The part that was not examined counts as one. */
  readonly excess: number;
}

export const baggageLimits = {
  members: 64,
  /** Maximum size of the whole header. */
  bytes: 8_192,
  /** More than a listener accepts. The rest is not examined. */
  examinedCharacters: 16_384,
  examinedMembers: 512,
} as const;

const TOKEN = /^[!#$%&'*+\-.^_`|~0-9A-Za-z]+$/;
/** baggage-octet: printable ASCII without space, `"`, `,`, `;` and `\`. */
const VALUE = /^[\x21\x23-\x2b\x2d-\x3a\x3c-\x5b\x5d-\x7e]*$/;

/** Accepts any text and never fails. */
export function parseBaggage(header: string): BaggageReading {
  const examined = header.slice(0, baggageLimits.examinedCharacters);
  const isCut = examined.length < header.length;
  const texts = examined.split(",", baggageLimits.examinedMembers + 1);
  // The last entry may be incomplete.
  if (isCut || texts.length > baggageLimits.examinedMembers) texts.pop();
  const excess = isCut || texts.length === baggageLimits.examinedMembers ? 1 : 0;
  const members = new Map<string, BaggageMember>();
  let malformed = 0;
  for (const text of texts) {
    if (text.trim() === "") continue;
    const member = parseMember(text);
    if (member === undefined) malformed++;
    else members.set(member.key, member);
  }
  return { members: [...members.values()], malformed, excess };
}

/** Creates a header from as many complete entries as the limits allow, in order. Undefined if there are none. */
export function formatBaggage(members: Iterable<BaggageMember>): {
  readonly header: string | undefined;
  readonly dropped: number;
} {
  const parts: string[] = [];
  let bytes = 0;
  let dropped = 0;
  for (const { key, value, properties } of members) {
    // Everything is ASCII, so characters are bytes.
    const part = `${key}=${encodeValue(value)}${properties}`;
    const separator = parts.length === 0 ? 0 : 1;
    const fits = parts.length < baggageLimits.members && bytes + separator + part.length <= baggageLimits.bytes;
    if (!fits || !TOKEN.test(key)) {
      dropped++;
      continue;
    }
    parts.push(part);
    bytes += separator + part.length;
  }
  return { header: parts.length === 0 ? undefined : parts.join(","), dropped };
}

/** @param patterns keys; a final `*` matches any suffix */
export function createKeyFilter(patterns: readonly string[]): (key: string) => boolean {
  const exact = new Set(patterns.filter((pattern) => !pattern.endsWith("*")));
  const prefixes = patterns.filter((pattern) => pattern.endsWith("*")).map((pattern) => pattern.slice(0, -1));
  return (key) => exact.has(key) || prefixes.some((prefix) => key.startsWith(prefix));
}

function parseMember(text: string): BaggageMember | undefined {
  const [pair = "", ...rest] = text.split(";");
  const equals = pair.indexOf("=");
  if (equals === -1) return undefined;
  const key = trimBlanks(pair.slice(0, equals));
  const value = trimBlanks(pair.slice(equals + 1));
  if (!TOKEN.test(key) || !VALUE.test(value)) return undefined;
  const properties = rest.map(trimBlanks);
  if (!properties.every(isProperty)) return undefined;
  return { key, value: decodeValue(value), properties: properties.map((property) => `;${property}`).join("") };
}

function isProperty(text: string): boolean {
  const equals = text.indexOf("=");
  if (equals === -1) return TOKEN.test(text);
  return TOKEN.test(trimBlanks(text.slice(0, equals))) && VALUE.test(trimBlanks(text.slice(equals + 1)));
}

/** Removes optional HTTP white space: spaces and tabs. */
function trimBlanks(text: string): string {
  return text.replace(/^[ \t]+/, "").replace(/[ \t]+$/, "");
}

/** Invalid UTF-8 becomes U+FFFD, as the specification requires. A `%` without two digits stays unchanged. */
function decodeValue(value: string): string {
  return value.replaceAll(/(?:%[0-9a-f]{2})+/gi, (escapes) =>
    Buffer.from(escapes.replaceAll("%", ""), "hex").toString(),
  );
}

function encodeValue(value: string): string {
  const encode = (character: string) =>
    character !== "%" && VALUE.test(character) ? character : encodeURIComponent(character);
  return value.toWellFormed().replaceAll(/\W/gu, encode);
}
