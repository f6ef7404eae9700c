/**
 * Public keys and user data for a guest's first boot, read by cloud-init. `test/integration/foreign-rules.test.ts`
 * compares these checks with cloud-init and OpenSSH.
 */
import { hasControlCharacter, invalid } from "../names.ts";

export const MAXIMUM_SSH_KEYS = 32;
/** The longest common keys, RSA with 16,384 bits, have about 2,800 characters. */
const MAXIMUM_SSH_KEY_LENGTH = 4096;
export const MAXIMUM_USER_DATA_BYTES = 64 * 1024;
export const MAXIMUM_UNPACKED_USER_DATA_BYTES = 256 * 1024;

/** Returns whether the text looks like a public key (valid or not) and not like a file's path. */
export function looksLikeSshKey(text: string): boolean {
  return /^(?:sk-)?(?:ssh|ecdsa)-[a-z0-9@.-]+[ \t]/.test(text);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseSshKeys(value: unknown, path: string): readonly string[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw invalid(path, "the keys are not a list", "Give a list of public keys.");
  if (value.length > MAXIMUM_SSH_KEYS) {
    throw invalid(path, `${value.length} keys are too many`, `Use at most ${MAXIMUM_SSH_KEYS}.`);
  }
  return value.map((key: unknown, index) => parseSshKey(key, `${path}[${index}]`));
}

/** Errors do not contain the text, because it may be a private key. */
function parseSshKey(value: unknown, path: string): string {
  const text = typeof value === "string" ? value.trim().replaceAll("\t", " ") : "";
  if (text.includes("PRIVATE KEY")) {
    throw invalid(path, "this is a private key", "Give the public key, which is in the file that ends in .pub.");
  }
  if (text.length <= MAXIMUM_SSH_KEY_LENGTH && !hasControlCharacter(text) && isWholeKey(text)) return text;
  throw invalid(
    path,
    "this is not a complete public key of OpenSSH",
    "Give a line like `ssh-ed25519 AAAA… comment`, as in ~/.ssh/id_ed25519.pub.",
  );
}

/** The fields of each type of key after its name, with their minimum length in bytes. Source: PROTOCOL of OpenSSH. */
const KEY_FIELDS: ReadonlyMap<string, readonly number[]> = new Map([
  ["ssh-ed25519", [32]],
  ["ssh-rsa", [1, 128]],
  ["ssh-dss", [1, 1, 1, 1]],
  ["ecdsa-sha2-nistp256", [8, 65]],
  ["ecdsa-sha2-nistp384", [8, 97]],
  ["ecdsa-sha2-nistp521", [8, 133]],
  ["sk-ssh-ed25519@openssh.com", [32, 0]],
  ["sk-ecdsa-sha2-nistp256@openssh.com", [8, 65, 0]],
]);

/** A key that lost characters when it was copied still looks like one, but nobody could log in with it. */
function isWholeKey(line: string): boolean {
  const [type = "", base64 = ""] = line.split(/ +/, 2);
  const lengths = KEY_FIELDS.get(type);
  if (lengths === undefined || base64.length % 4 !== 0 || !/^[A-Za-z0-9+/]+={0,2}$/.test(base64)) return false;
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const view = new DataView(bytes.buffer);
  let offset = 0;
  for (const minimum of [type.length, ...lengths]) {
    if (offset + 4 > bytes.length || view.getUint32(offset) < minimum) return false;
    offset += 4 + view.getUint32(offset);
  }
  return offset === bytes.length && String.fromCharCode(...bytes.subarray(4, 4 + view.getUint32(0))) === type;
}

/** cloud-init recognizes the kind of user data by these markers. A marker comes before any that is its prefix. */
const USER_DATA_MARKERS = [
  "#!",
  "#cloud-config-archive",
  "#cloud-config-jsonp",
  "#cloud-config",
  "#cloud-boothook",
  "#include",
  "#part-handler",
  "## template: jinja",
] as const;

/** cloud-init ignores case and white space at the beginning. Unlike for JavaScript, a byte order mark is not white space. */
export function markerOf(userData: string): (typeof USER_DATA_MARKERS)[number] | undefined {
  const start = userData.replace(/^[^\S\ufeff]+/, "").toLowerCase();
  return USER_DATA_MARKERS.find((marker) => start.startsWith(marker));
}

/** Returns why cloud-init would ignore the user data. Its own warning would appear only in the guest. */
function whyIgnored(userData: string): string | undefined {
  const marker = markerOf(userData);
  if (marker === "## template: jinja") {
    const body = /^## template: jinja[ \t\r]*\n(.*)$/is.exec(userData)?.[1];
    if (body === undefined) return "`## template: jinja` is not its whole first line";
    // The template may compute its first line.
    return markerOf(body) !== undefined || /^\s*\{[{%#]/.test(body)
      ? undefined
      : "its second line does not say what it is";
  }
  if (marker !== undefined) return undefined;
  if (userData.startsWith("\ufeff")) return "it begins with a byte order mark";
  if (!/^(?:(?:content-[\w-]+|mime-version|from|to|subject|date|x-[\w-]+):|From )/i.test(userData)) {
    return "its first line does not say what it is";
  }
  return /mime-version:/i.test(userData.slice(0, 4096)) ? undefined : "the message has no header MIME-Version";
}

/** Compressed user data is gzip in base64, so it begins with the three fixed bytes of RFC 1952. */
export function isCompressed(userData: string): boolean {
  return userData.startsWith("H4sI");
}

/**
 * Checks the general format. `control/vm/user-data.ts` checks the YAML syntax, and the content of compressed data.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function parseUserData(value: unknown, path: string): string {
  if (value === undefined || value === "") return "";
  if (typeof value !== "string" || !value.isWellFormed() || value.includes("\0")) {
    throw invalid(path, "the user data is not text", "Give plain text, or gzip in base64.");
  }
  if (isCompressed(value)) {
    if (utf8Length(value) <= MAXIMUM_USER_DATA_BYTES) return value;
    throw invalid(path, "the user data has more than 48 KiB with gzip", "Let the guest download the rest.");
  }
  // Each UTF-16 unit needs 1 to 3 bytes.
  const bytes = value.length * 3 > MAXIMUM_USER_DATA_BYTES ? utf8Length(value) : 0;
  if (bytes > MAXIMUM_USER_DATA_BYTES) {
    throw invalid(
      path,
      `${bytes} bytes of user data are too many`,
      `Use at most ${MAXIMUM_USER_DATA_BYTES} bytes. Compress it with gzip to 48 KiB, or let the guest download the rest.`,
    );
  }
  return parsePlainUserData(value, path);
}

/** Does not check the size. @throws BlixardError INVALID_ARGUMENT */
export function parsePlainUserData(value: string, path: string): string {
  const reason = whyIgnored(value);
  // cloud-init recognizes a script after white space, but the kernel would refuse to run it.
  if (reason === undefined) return markerOf(value) === "#!" ? value.trimStart() : value;
  throw invalid(
    path,
    `cloud-init would ignore this user data, because ${reason}`,
    "Begin with `#cloud-config`, with `#!/bin/sh` for a script, or with the headers of a multi-part message.",
  );
}

function utf8Length(text: string): number {
  let bytes = 0;
  for (const character of text) {
    const code = character.codePointAt(0) ?? 0;
    bytes += code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x1_0000 ? 3 : 4;
  }
  return bytes;
}
