/**
 * The cluster's key, which encrypts the secrets in the store, together with its predecessors, which open older
 * snapshots. Only servers have them, in a file. The store names a key by its hash, so a key from anywhere can be checked.
 */
import { createSecretKey, hash, type KeyObject, randomBytes } from "node:crypto";
import type { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { createSlots } from "#base/slots.ts";

/** The keys by their ID. The newest is last. */
export type ClusterKeys = ReadonlyMap<string, KeyObject>;

export interface KeyFile {
  /** Returns an empty text if there is no file. */
  read(): Promise<Secret>;
  /** Resolves when the text would survive a power failure. */
  write(text: Secret): Promise<void>;
}

export interface KeyringOptions {
  readonly file: KeyFile;
  /** Yields the key files of other servers. */
  readonly askOthers: () => AsyncIterable<Secret> | Iterable<Secret>;
  readonly keyMissing: (keyId: string) => BlixardError;
}

export interface Keyring {
  /** Gets a key that this server lacks from another one, and saves it. @throws the error of `keyMissing` */
  find(keyId: string): Promise<KeyObject>;
  all(): Promise<ClusterKeys>;
  /** Saves a new key, and returns its ID. */
  create(): Promise<string>;
}

const KEY_BYTES = 32;
const PREFIX = "blixard-cluster-key:";
const KEY = new RegExp(String.raw`(?<=${PREFIX})[\w-]{43}`, "g");
const HEADER = "# These keys open the secrets in the store and the snapshots of a Blixard cluster. The newest is last.";

export function createKeyring({ file, askOthers, keyMissing }: KeyringOptions): Keyring {
  let keys: ClusterKeys = new Map();
  const slots = createSlots(1);

  /** An operator may have put the file there meanwhile, so it is read again. */
  function withFile<T>(work: () => Promise<T>): Promise<T> {
    return slots.run(new AbortController().signal, async () => {
      keys = new Map([...keys, ...parseKeys(await file.read())]);
      return work();
    });
  }

  function add(more: ClusterKeys): Promise<void> {
    return withFile(async () => {
      const next = new Map([...keys, ...more]);
      await file.write(formatKeys(next));
      keys = next;
    });
  }

  const all = (): Promise<ClusterKeys> => withFile(async () => keys);

  return {
    all,
    async find(keyId) {
      const own = keys.get(keyId) ?? (await all()).get(keyId);
      if (own !== undefined) return own;
      for await (const text of askOthers()) {
        const theirs = parseKeys(text);
        const key = theirs.get(keyId);
        if (key === undefined) continue;
        await add(theirs);
        return key;
      }
      throw keyMissing(keyId);
    },
    async create() {
      const [keyId, key] = createKey();
      await add(new Map([[keyId, key]]));
      return keyId;
    },
  };
}

export function createKey(): readonly [keyId: string, key: KeyObject] {
  return entryOf(randomBytes(KEY_BYTES));
}

/** Other text is ignored, because the file may have passed through a password manager. */
export function parseKeys(text: Secret): ClusterKeys {
  return new Map(
    text
      .reveal()
      .match(KEY)
      ?.map((encoded) => entryOf(Buffer.from(encoded, "base64url"))),
  );
}

export function formatKeys(keys: ClusterKeys): Secret {
  const lines = Array.from(keys, ([keyId, key]) => `${PREFIX}${key.export().toString("base64url")} # ${keyId}`);
  return new Secret([HEADER, ...lines, ""].join("\n"));
}

function entryOf(bytes: Buffer): readonly [string, KeyObject] {
  return [hash("sha256", bytes).slice(0, 32), createSecretKey(bytes)];
}
