/** Collects what must not appear in the output of a guest: its secrets, its credentials, and their forms in a URL. Pure. */
import { gunzipSync } from "node:zlib";
import { unlessThrown } from "#base/errors.ts";
import { programNamesOf } from "#model/program-names.ts";
import { credentialsOf } from "#model/secret/credentials.ts";
import { findInVariable } from "#model/secret/find-credentials.ts";
import { isOrdinary } from "#model/secret/ordinary-words.ts";
import { LONGEST_PIECE_BYTES, SecretMask } from "#model/secret/secret-mask.ts";
import { keyOfHiddenValue, type SecretValues } from "#model/secret/vm-secrets.ts";
import { LONGEST_WORD_BYTES, MAXIMUM_WORDS_BYTES } from "#model/secret/word-search.ts";
import { isCompressed, MAXIMUM_UNPACKED_USER_DATA_BYTES } from "#model/vm/cloud-init.ts";
import type { VmSpec } from "#model/vm/vm.ts";

export interface HiddenValues {
  /** It has the secrets, and further values that are hidden wherever they appear. */
  readonly values: SecretValues;
  /** These are hidden only where they stand as a password. */
  readonly words: readonly string[];
}

export interface GuestSettings {
  readonly vmName: string;
  readonly spec: VmSpec;
  readonly secrets?: SecretValues | undefined;
}

/** With the secrets, the values must fit into one request to the guardian. */
const MAXIMUM_FURTHER_BYTES = 96 * 1024;
/** A larger secret is a file, whose lines are hidden as they are. */
const LARGEST_SEARCHED_SECRET_BYTES = 16 * 1024;

export function hiddenValuesOf({ vmName, spec, secrets = {} }: GuestSettings): HiddenValues {
  const texts = Object.entries(secrets)
    .filter(([, value]) => value.length <= LARGEST_SEARCHED_SECRET_BYTES)
    .map(([target, value]) => [target, Buffer.from(value).toString().trim()] as const);
  // A program may print only the password of a secret that is a URL.
  const values = texts.flatMap(([target, text]) => [
    ...(text.length <= LONGEST_PIECE_BYTES ? [text] : []),
    ...findInVariable(target, text).map(({ value }) => value),
  ]);
  const settings = { ...spec, userData: unpacked(spec.userData) };
  const { distinctive, ordinary } = credentialsOf(settings, { names: [vmName, ...programNamesOf(spec)], values });
  const forms = new Set(distinctive.flatMap(otherFormsOf));
  const allWords = [
    ...ordinary,
    ...ordinary.flatMap(otherFormsOf),
    ...forms.values().filter((form) => isOrdinary(form)),
  ];
  const searchable = allWords.filter((word) => Buffer.byteLength(word) <= LONGEST_WORD_BYTES && !word.includes("\0"));
  const words = takeBytes(shortestFirst(searchable), MAXIMUM_WORDS_BYTES);
  // A word beyond the limits is hidden everywhere, because stars in a log are better than a password.
  const plain = shortestFirst([...distinctive, ...new Set(allWords).difference(new Set(words))]);
  const encoded = shortestFirst([...forms].filter((form) => !isOrdinary(form)));
  const further = takeBytes([...plain, ...encoded], MAXIMUM_FURTHER_BYTES).map(
    (value, index) => [keyOfHiddenValue(index), Buffer.from(value)] as const,
  );
  return { values: { ...secrets, ...Object.fromEntries(further) }, words };
}

/** A long key must not displace a password. */
function shortestFirst(texts: readonly string[]): readonly string[] {
  return texts.toSorted((one, other) => one.length - other.length);
}

/** Returns the first distinct texts that fit. */
function takeBytes(texts: readonly string[], maximumBytes: number): readonly string[] {
  let bytes = 0;
  return [...new Set(texts)].filter((text) => (bytes += Buffer.byteLength(text)) <= maximumBytes);
}

export function maskOf(settings: GuestSettings): SecretMask {
  const { values, words } = hiddenValuesOf(settings);
  return new SecretMask(values, words);
}

function unpacked(userData: string): string {
  if (!isCompressed(userData)) return userData;
  const options = { maxOutputLength: MAXIMUM_UNPACKED_USER_DATA_BYTES };
  return unlessThrown(() => gunzipSync(Buffer.from(userData, "base64"), options).toString()) ?? "";
}

/** Libraries differ in the characters that they leave as they are: Python, JavaScript, Go, and the class URL. */
const ENCODED = [/[^\w.~-]/gu, /[^\w.~!'()*-]/gu, /[^\w.~$&+,;=-]/gu, /[^\w.~!$%&'()*+,-]/gu];

/** A program decodes the password of a URL, or encodes one to make a URL. */
function otherFormsOf(value: string): readonly string[] {
  if (value.length > LONGEST_PIECE_BYTES || /^[\w.~-]*$/.test(value)) return [];
  const decoded = unlessThrown(() => decodeURIComponent(value)) ?? value;
  const encoded = ENCODED.map((pattern) => decoded.replaceAll(pattern, percentEncoded));
  return [decoded, ...encoded, encoded[0]?.replaceAll("%20", "+") ?? ""].filter((form) => form !== value);
}

function percentEncoded(character: string): string {
  return Buffer.from(character).toString("hex").toUpperCase().replaceAll(/../g, "%$&");
}
