/** Parses Accept and similar headers. Source: RFC 9110 sections 5.6 and 12.5. Malformed parts are ignored. */

export interface HeaderElement {
  /** Lower-case. */
  readonly value: string;
  /** Names in lower case; values unchanged, without quotes. */
  readonly parameters: ReadonlyMap<string, string>;
  readonly quality: number;
}

const MAXIMUM_HEADER_LENGTH = 4_096;
const MAXIMUM_ELEMENTS = 64;
/** Separators inside quotes do not count. */
const ELEMENTS = /(?:"(?:\\.|[^"\\])*"?|[^",])+/g;
const PARAMETERS = /(?:"(?:\\.|[^"\\])*"?|[^";])+/g;
const QUALITY = /^(0(\.\d{0,3})?|1(\.0{0,3})?)$/;

/** `value;name=parameter;q=0.5`, separated by commas. */
export function parseElements(header: string): HeaderElement[] {
  if (header.length > MAXIMUM_HEADER_LENGTH) return [];
  return (header.match(ELEMENTS) ?? [])
    .slice(0, MAXIMUM_ELEMENTS)
    .map((part) => part.trim())
    .filter((part) => part !== "")
    .map(parseElement);
}

function parseElement(text: string): HeaderElement {
  const [value = "", ...rest] = (text.match(PARAMETERS) ?? []).map((part) => part.trim());
  const parameters = new Map<string, string>();
  for (const parameter of rest) {
    const equals = parameter.indexOf("=");
    if (equals <= 0) continue;
    const key = parameter.slice(0, equals).trim().toLowerCase();
    const raw = parameter.slice(equals + 1).trim();
    const quoted = /^"(.*)"$/.exec(raw)?.[1];
    parameters.set(key, quoted === undefined ? raw : quoted.replaceAll(/\\(.)/g, "$1"));
  }
  return { value: value.toLowerCase(), parameters, quality: parseQuality(parameters.get("q")) };
}

/** Quality between 0 and 1. Absent: 1. Malformed: 0. */
function parseQuality(text: string | undefined): number {
  if (text === undefined) return 1;
  return QUALITY.test(text) ? Number(text) : 0;
}
