/** The value of a secret in its two forms, and what a secret can be for. Pure. */
import { unlessThrown } from "#base/errors.ts";
import { formatSize } from "#base/quantity.ts";
import { invalid } from "../names.ts";

export const MAXIMUM_SECRET_BYTES = 64 * 1024;

/**
 * Every operator can read what a VM gets, and an S3 server sees the ID of a key. So a secret goes only to the one place
 * for which it was made.
 */
export const secretPurposes = [
  "vms",
  "tls-key",
  "backup-key",
  "s3-key-id",
  "s3-secret-key",
  "s3-session-token",
  "otlp-header",
  "notifier-url",
  "webhook-key",
] as const;
export type SecretPurpose = (typeof secretPurposes)[number];

const PURPOSES_IN_HEADERS: ReadonlySet<string> = new Set<SecretPurpose>([
  "s3-key-id",
  "s3-secret-key",
  "s3-session-token",
  "otlp-header",
  "notifier-url",
  "webhook-key",
]);
const BYTE_ORDER_MARK = /^\u00EF\u00BB\u00BF/;
const ONE_LINE = /^([ -~]+)(?:\r?\n)?$/;

export interface SecretValue {
  readonly value: string;
  readonly valueBase64: string;
}

export function hasValue({ value, valueBase64 }: SecretValue): boolean {
  return value !== "" || valueBase64 !== "";
}

/** Both must have the form that `valueOfBytes` returns. */
export function isSameValue(left: SecretValue, right: SecretValue): boolean {
  return left.value === right.value && left.valueBase64 === right.valueBase64;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function bytesOf({ value, valueBase64 }: SecretValue): Uint8Array {
  if (valueBase64 === "") return new TextEncoder().encode(value);
  const binary = unlessThrown(() => atob(valueBase64));
  if (binary) return Uint8Array.from(binary, (character) => character.charCodeAt(0));
  throw invalid("spec.valueBase64", "this is not valid Base64", "Encode the value with the command `base64`.");
}

/** The same bytes always get the same form, so that specs can be compared. @throws BlixardError INVALID_ARGUMENT */
export function valueOfBytes(bytes: Uint8Array): SecretValue {
  if (bytes.length > MAXIMUM_SECRET_BYTES) {
    const hint = "Keep large data on a volume in encrypted form, and only its key in a secret.";
    throw invalid("spec.value", `the value is larger than ${formatSize(MAXIMUM_SECRET_BYTES)}`, hint);
  }
  const binary = binaryOf(bytes);
  return /^[ -~\t\r\n]*$/.test(binary) ? { value: binary, valueBase64: "" } : { value: "", valueBase64: btoa(binary) };
}

/**
 * Returns the text for a secret field of a kind. A line of printable ASCII loses its line break, as with `${file:PATH}` in
 * a file for `apply`. Other content becomes `base64:` and its encoding, unless the field takes PEM.
 */
export function textForField(bytes: Uint8Array, isPem: boolean): string {
  const binary = binaryOf(bytes);
  return isPem ? binary.replace(BYTE_ORDER_MARK, "") : (ONE_LINE.exec(binary)?.[1] ?? `base64:${btoa(binary)}`);
}

/** @throws BlixardError INVALID_ARGUMENT if the value goes into a header, whose receiver would not decode it */
export function requireFittingValue(bytes: Uint8Array, purpose: string): void {
  if (!PURPOSES_IN_HEADERS.has(purpose) || ONE_LINE.test(binaryOf(bytes))) return;
  const hint = "Give only the token itself, without further lines or special characters.";
  throw invalid("spec.value", `a secret with the purpose ${purpose} must be one line of printable ASCII`, hint);
}

/** Returns one character for each byte. This also runs in browsers, which have no `Buffer`. */
function binaryOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
}
