/**
 * A lock on a directory that only a live process can hold.
 *
 * Each process writes a claim whose name is its identity, then looks for other claims. Two processes cannot miss each
 * other, because both write before they look. Only claims of dead processes or of an earlier boot are removed.
 * Identities never repeat, so this cannot remove a live lock, which a single lock file cannot guarantee.
 *
 * A claim contains the directory where it was written. Claims that were copied with a directory are ignored.
 */
import { mkdir, readdir, unlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";
import { readDirectoryIdentity } from "./directory-identity.ts";
import { isAlive, type ProcessIdentity } from "./identity.ts";
import { readOrEmpty } from "./read-file.ts";

export interface LockOptions {
  /** Created if necessary. Contains only claims. */
  readonly lockDir: string;
  readonly identity: ProcessIdentity;
  /** Shown to others: "node node-1". At most 200 characters are kept. */
  readonly description: string;
}

export interface DirectoryLock extends AsyncDisposable {
  release(): Promise<void>;
}

// If several processes claim at the same moment, all withdraw and retry after different delays.
const ATTEMPTS = 5;
const BACKOFF_MS = 20;

const CLAIM = /^(\d{1,10})\.(\d{1,20})\.([0-9a-f-]{1,64})$/;

/** @throws BlixardError DATA_DIRECTORY_LOCKED with the holder's PID */
export async function acquireLock(options: LockOptions): Promise<DirectoryLock> {
  const { lockDir, identity } = options;
  await mkdir(lockDir, { recursive: true, mode: 0o700 });
  const claim = join(lockDir, claimNameOf(identity));
  for (let attempt = 1; ; attempt++) {
    await claimOnce(claim, lockDir, options.description);
    const other = await findOtherHolder(lockDir, identity);
    if (other === undefined) break;
    await unlink(claim);
    if (attempt === ATTEMPTS) throw await lockedError(lockDir, other);
    await delay(BACKOFF_MS * attempt * (0.5 + Math.random()));
  }
  const release = async (): Promise<void> => unlessMissing(unlink(claim));
  return { release, [Symbol.asyncDispose]: release };
}

async function claimOnce(claim: string, lockDir: string, description: string): Promise<void> {
  try {
    const text = `${description.slice(0, 200)}\n${readDirectoryIdentity(lockDir) ?? ""}\n`;
    await writeFile(claim, text, { flag: "wx", mode: 0o600 });
  } catch (cause) {
    if (systemCodeOf(cause) !== "EEXIST") throw cause;
    throw new BlixardError("DATA_DIRECTORY_LOCKED", `this process already holds ${lockDir}`, { cause });
  }
}

/** Removes claims of dead processes and returns a live holder. */
async function findOtherHolder(lockDir: string, own: ProcessIdentity): Promise<ProcessIdentity | undefined> {
  let holder: ProcessIdentity | undefined;
  for (const name of await readdir(lockDir)) {
    const identity = parseClaimName(name);
    if (identity === undefined || name === claimNameOf(own)) continue;
    if (isAlive(identity) && !(await isFromCopy(lockDir, name))) holder = identity;
    else await unlessMissing(unlink(join(lockDir, name)));
  }
  return holder;
}

/** Returns whether the claim was written in another directory, of which this one is a copy. */
async function isFromCopy(lockDir: string, name: string): Promise<boolean> {
  const text = await readOrEmpty(join(lockDir, name));
  const madeIn = text.split("\n")[1] ?? "";
  return madeIn !== "" && madeIn !== readDirectoryIdentity(lockDir);
}

function claimNameOf(identity: ProcessIdentity): string {
  return `${identity.pid}.${identity.startTicks}.${identity.bootId}`;
}

function parseClaimName(name: string): ProcessIdentity | undefined {
  const match = CLAIM.exec(name);
  return match === null ? undefined : { pid: Number(match[1]), startTicks: Number(match[2]), bootId: match[3] ?? "" };
}

async function lockedError(lockDir: string, holder: ProcessIdentity): Promise<BlixardError> {
  const text = await readOrEmpty(join(lockDir, claimNameOf(holder)));
  const who = text.split("\n", 1)[0] || "another process";
  return new BlixardError("DATA_DIRECTORY_LOCKED", `${join(lockDir, "..")} is in use by ${who} (pid ${holder.pid})`, {
    hint: "Stop that process, or use another data directory for this one.",
  });
}
