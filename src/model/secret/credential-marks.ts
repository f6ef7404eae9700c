/**
 * A client knows that it has put `${DB_PASSWORD}` into a bare argument, but the cluster sees only the result. So the
 * client marks the place. A mark has no value, so nothing needs to protect it, and a release that does not know it cannot
 * show one. Marks go wherever their texts go, but they are not settings: a guest never restarts for them. Pure.
 */
import { invalid, keyOfPair } from "../names.ts";
import { commandTextsOf, type WithCommands } from "../command-texts.ts";
import { LOST_VALUE } from "./lost-settings.ts";

export interface CredentialMark {
  /** `environment.NAME` for the value of a variable, `userData`, or a key of `commandTextsOf`. */
  readonly text: string;
  /** Both count characters. */
  readonly offset: number;
  readonly length: number;
}

export type WithMarks = { readonly credentialMarks?: readonly CredentialMark[] | undefined };

export interface MarkedSettings extends WithCommands, WithMarks {
  readonly environment?: readonly string[] | undefined;
  readonly userData?: string | undefined;
}

export const MAXIMUM_CREDENTIAL_MARKS = 128;
const MAXIMUM_KEY_LENGTH = 300;

/** Returns the texts that can have marks, by their keys. */
export function markableTextsOf(settings: MarkedSettings): ReadonlyMap<string, string> {
  const variables = (settings.environment ?? []).map(
    (variable) => [`environment.${keyOfPair(variable)}`, variable.slice(variable.indexOf("=") + 1)] as const,
  );
  return new Map([...commandTextsOf(settings), ...variables, ["userData", settings.userData ?? ""]]);
}

interface MarkedPlace {
  readonly key: string;
  readonly text: string;
  /** An index of the text, which counts some characters twice. */
  readonly start: number;
  readonly value: string;
}

/** @throws BlixardError INVALID_ARGUMENT if a credential would stay without a mark */
export function marksAt(places: readonly MarkedPlace[]): WithMarks {
  const all = withMarks(places.map(markAt));
  if (countOf(all) <= MAXIMUM_CREDENTIAL_MARKS) return all;
  // Answers show only commands. In other texts, one mark is enough to hide a value in all output.
  const isShown = ({ key }: MarkedPlace): boolean => key !== "userData" && !key.startsWith("environment.");
  const byValue = new Map(places.filter((place) => !isShown(place)).map((place) => [place.value, place]));
  const needed = withMarks([...places.filter(isShown), ...byValue.values()].map(markAt));
  if (countOf(needed) <= MAXIMUM_CREDENTIAL_MARKS) return needed;
  const message = `${countOf(needed)} places have a credential that only its source shows, and the limit is ${MAXIMUM_CREDENTIAL_MARKS}`;
  throw invalid("environment", message, "Pass credentials in variables with names such as DB_PASSWORD, or as secrets.");
}

function markAt({ key, text, start, value }: MarkedPlace): CredentialMark {
  return { text: key, offset: Array.from(text.slice(0, start)).length, length: Array.from(value).length };
}

function countOf({ credentialMarks = [] }: WithMarks): number {
  return credentialMarks.length;
}

/** Returns the marked values with their indexes. A mark whose text is missing or was lost stands for nothing. */
export function findMarked(settings: MarkedSettings) {
  const { credentialMarks: marks = [] } = settings;
  const texts = marks.length === 0 ? undefined : markableTextsOf(settings);
  const charactersOf = new Map<string, readonly string[]>();
  return marks.flatMap(({ text: key, offset, length }) => {
    if (texts?.get(key)?.includes(LOST_VALUE) === true) return [];
    const characters = charactersOf.get(key) ?? Array.from(texts?.get(key) ?? "");
    charactersOf.set(key, characters);
    const [start, value] = [
      characters.slice(0, offset).join("").length,
      characters.slice(offset, offset + length).join(""),
    ];
    return offset + length > characters.length ? [] : { key, value, start, end: start + value.length };
  });
}

/**
 * Returns the marks for settings that were merged from others, as by an update. A value stays marked in a text that is
 * unchanged, and in a changed one that still has it.
 * @throws errors of `marksAt`
 */
export function carryMarks(merged: MarkedSettings, ...sources: readonly MarkedSettings[]): WithMarks {
  const texts = markableTextsOf(merged);
  const places = sources.flatMap((source) => {
    const earlier = markableTextsOf(source);
    return findMarked(source).flatMap(({ key, value, start }) => {
      const own = texts.get(key);
      if (own !== undefined && own === earlier.get(key)) return { key, text: own, start, value };
      const changed = [...texts].filter(([other, text]) => text !== earlier.get(other) && text.includes(value));
      return changed.map(([other, text]) => ({ key: other, text, start: text.indexOf(value), value }));
    });
  });
  return marksAt(places);
}

/** Only further marks are worth an update. A file that has lost one, as an export has, changes nothing. */
export function hasNewMarks(before: WithMarks | undefined, after: WithMarks | undefined): boolean {
  const known = new Set(before?.credentialMarks?.map(identityOf));
  return after?.credentialMarks?.some((mark) => !known.has(identityOf(mark))) === true;
}

function identityOf({ text, offset, length }: CredentialMark): string {
  return `${text} ${offset} ${length}`;
}

/** Leaves the property out if there are none. Equal sets of marks have the same order. */
export function withMarks(marks: readonly CredentialMark[]): WithMarks {
  const distinct = new Map(
    marks.map(({ text, offset, length }) => [identityOf({ text, offset, length }), { text, offset, length }]),
  );
  const sorted = [...distinct.keys()].toSorted().flatMap((key) => distinct.get(key) ?? []);
  return sorted.length === 0 ? {} : { credentialMarks: sorted };
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseCredentialMarks(value: unknown, field: string): WithMarks {
  const marks: unknown = value ?? [];
  if (Array.isArray(marks) && marks.length <= MAXIMUM_CREDENTIAL_MARKS && marks.every(isMark)) return withMarks(marks);
  const hint = `Give at most ${MAXIMUM_CREDENTIAL_MARKS} marks, each with the key of a text, an offset and a length above 0.`;
  throw invalid(field, "these are not valid marks of credentials", hint);
}

function isMark(mark: Partial<CredentialMark> | null): mark is CredentialMark {
  const { text, offset = -1, length = 0 } = mark ?? {};
  const isKey = typeof text === "string" && text.length <= MAXIMUM_KEY_LENGTH;
  return isKey && Number.isInteger(offset) && offset >= 0 && Number.isInteger(length) && length > 0;
}
