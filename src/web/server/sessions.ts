/**
 * Decides who may use the console. The terminal shows a link with a key that works once. The page exchanges it for the
 * key of a session, and sends that with every call.
 */
import { createHash } from "node:crypto";

/** A session lasts a working day. */
const SESSION_MS = 12 * 60 * 60_000;
/** A stream or a terminal that only shows output sends nothing for which its session would be checked. */
export const SESSION_CHECK_MS = 60_000;
/** The oldest ends when another one begins. */
const MAXIMUM_SESSIONS = 16;
const KEY_BYTES = 32;

export interface SessionSources {
  now(): number;
  randomHex(bytes: number): string;
}

export class Sessions {
  readonly #sources: SessionSources;
  /** End of each session, by the digest of its key. So the time of a look-up says nothing about the keys. */
  readonly #endsMs = new Map<string, number>();
  #linkKey: string;

  constructor(sources: SessionSources) {
    this.#sources = sources;
    this.#linkKey = sources.randomHex(KEY_BYTES);
  }

  get linkKey(): string {
    return this.#linkKey;
  }

  /** Returns the key of a new session. Undefined if the link's key is wrong or was used. */
  begin(linkKey: string): string | undefined {
    if (digest(linkKey) !== digest(this.#linkKey)) return undefined;
    this.#linkKey = this.#sources.randomHex(KEY_BYTES);
    const key = this.#sources.randomHex(KEY_BYTES);
    const [oldest] = this.#endsMs.keys();
    if (oldest !== undefined && this.#endsMs.size >= MAXIMUM_SESSIONS) this.#endsMs.delete(oldest);
    this.#endsMs.set(digest(key), this.#sources.now() + SESSION_MS);
    return key;
  }

  isOpen(key: string): boolean {
    return (this.#endsMs.get(digest(key)) ?? 0) > this.#sources.now();
  }
}

function digest(key: string): string {
  return createHash("sha256").update(key).digest("hex");
}
