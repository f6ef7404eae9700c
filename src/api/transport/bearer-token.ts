/** The token that proves that a TCP caller can read the node's own files. */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { chmod, link, readFile, rm, stat, writeFile } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";

const TOKEN_BYTES = 32;
const TOKEN = /^[A-Za-z0-9_-]{32,128}$/;

/**
 * Reads the token from the file. Creates it, readable only by the owner, if it does not exist.
 * @param onOpen called if other users could read the file
 * @throws BlixardError DATA_DIRECTORY_UNUSABLE
 */
export async function ensureTokenFile(path: string, onOpen?: () => void): Promise<Secret> {
  try {
    const existing = await readToken(path, onOpen);
    if (existing !== undefined) return existing;
    // The token is written to a temporary file and linked, so that readers never see a partial token, and of two
    // writers one wins.
    const temporary = `${path}.${process.pid}.${randomBytes(4).toString("hex")}`;
    await writeFile(temporary, `${randomBytes(TOKEN_BYTES).toString("base64url")}\n`, { mode: 0o600, flag: "wx" });
    try {
      await link(temporary, path);
    } catch (error) {
      if (systemCodeOf(error) !== "EEXIST") throw error;
    } finally {
      await rm(temporary, { force: true });
    }
    const made = await readToken(path, onOpen);
    if (made !== undefined) return made;
    throw new Error("it vanished");
  } catch (error) {
    if (error instanceof BlixardError) throw error;
    throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `cannot read or create the token file ${path}`, {
      cause: error,
      hint: "Check the directory's owner and permissions.",
    });
  }
}

async function readToken(path: string, onOpen: (() => void) | undefined): Promise<Secret | undefined> {
  const text = (await unlessMissing(readFile(path, "utf8")))?.trim();
  if (text === undefined) return undefined;
  if (text === "") {
    // After a power failure, a new file can be empty.
    await rm(path, { force: true });
    return undefined;
  }
  if (!TOKEN.test(text)) {
    throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `the token file ${path} does not contain a token`, {
      hint: "Delete the file; the node then creates a new one.",
    });
  }
  if (((await stat(path)).mode & 0o077) !== 0) {
    await chmod(path, 0o600);
    onOpen?.();
  }
  return new Secret(text);
}

/** Checks in constant time whether an `Authorization` header contains the token. */
export function isAuthorized(authorization: string | undefined, token: Secret): boolean {
  const given = /^Bearer +(\S+)$/i.exec(authorization ?? "")?.[1];
  // Nodes send none with their many calls.
  if (given === undefined) return false;
  const one = Buffer.from(given);
  const other = Buffer.from(token.reveal());
  // The length of a token is no secret.
  return one.length === other.length && timingSafeEqual(one, other);
}
