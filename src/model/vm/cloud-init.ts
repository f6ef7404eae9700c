/** Public keys and user data for a guest's first boot, read by cloud-init. */
import { hasControlCharacter, invalid } from "../names.ts";

export const MAXIMUM_SSH_KEYS = 32;
/** The longest common keys, RSA with 16,384 bits, have about 2,800 characters. */
const MAXIMUM_SSH_KEY_LENGTH = 4096;
export const MAXIMUM_USER_DATA_BYTES = 64 * 1024;

const SSH_KEY = /^(?:sk-)?(?:ssh|ecdsa)-[a-z0-9@.-]+ [A-Za-z0-9+/]{32,}={0,3}(?: .*)?$/;

/** Whether the text looks like a public key (valid or not) and not like a file's path. */
export function looksLikeSshKey(text: string): boolean {
  return /^(?:sk-)?(?:ssh|ecdsa)-[a-z0-9@.-]+ /.test(text);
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
  const text = typeof value === "string" ? value.trim() : "";
  if (text.includes("PRIVATE KEY")) {
    throw invalid(path, "this is a private key", "Give the public key, which is in the file that ends in .pub.");
  }
  if (text.length <= MAXIMUM_SSH_KEY_LENGTH && !hasControlCharacter(text) && SSH_KEY.test(text)) return text;
  throw invalid(
    path,
    "this is not a public key of OpenSSH",
    "Give a line like `ssh-ed25519 AAAA… comment`, as in ~/.ssh/id_ed25519.pub.",
  );
}

/** How cloud-init recognizes user data. It ignores everything else, with a warning that only appears in the guest. */
const USER_DATA_KINDS: readonly RegExp[] = [
  /^#!/,
  /^#(?:cloud-config|cloud-config-archive|cloud-config-jsonp|cloud-boothook|include|include-once|part-handler)\s*$/,
  /^## template: ?jinja\s*$/i,
  /^(?:content-type|mime-version|from|to|subject): ?\S/i,
];

/** Checks the general format. `control/vm/user-data.ts` checks the YAML syntax. @throws BlixardError INVALID_ARGUMENT */
export function parseUserData(value: unknown, path: string): string {
  if (value === undefined || value === "") return "";
  if (typeof value !== "string" || !value.isWellFormed() || value.includes("\0")) {
    throw invalid(path, "the user data is not text", "Give plain text, not compressed.");
  }
  // Each UTF-16 unit needs 1 to 3 bytes.
  const bytes = value.length * 3 > MAXIMUM_USER_DATA_BYTES ? utf8Length(value) : 0;
  if (bytes > MAXIMUM_USER_DATA_BYTES) {
    throw invalid(
      path,
      `${bytes} bytes of user data are too many`,
      `Use at most ${MAXIMUM_USER_DATA_BYTES} bytes, and let the guest download the rest.`,
    );
  }
  const firstLine = (value.split("\n", 1)[0] ?? "").trimEnd();
  if (USER_DATA_KINDS.some((kind) => kind.test(firstLine))) return value;
  throw invalid(
    path,
    "cloud-init would ignore this user data, because its first line does not say what it is",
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
