/**
 * Decides who gets the cluster's key, and replaces it:
 *
 *   this server saves a new key ─► every other server fetches it ─► the store names it ─► all secrets are encrypted again
 *
 * Servers always fetch, and are never sent a key. The cluster knows the exact key of each caller, but a caller accepts
 * every certificate of a server.
 */
import { BlixardError } from "#base/errors.ts";
import type { Secret } from "#base/secret.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { replaceKey } from "#store/secret/change-key.ts";
import { formatKeys, type Keyring } from "#store/secret/keyring.ts";
import { isServer } from "../access/node-rights.ts";
import { beginOperation, type OperationSource, type RequestOptions } from "../request.ts";

export interface KeyCustodyOptions extends OperationSource {
  readonly nodeId: string;
  /** This client does not decrypt. */
  readonly raw: KeyValueStore;
  readonly keyring: Keyring;
  readonly view: () => StoreView;
  /** Resolves when that server has saved the key. */
  readonly announce: (nodeId: string, keyId: string, signal: AbortSignal | undefined) => Promise<unknown>;
}

export interface KeyCustody {
  /** Returns the key file. It needs no quorum, because people also save it just before a recovery. */
  read(): Promise<Secret>;
  /** @throws BlixardError PERMISSION_DENIED unless the node is a server, or is invited to be one */
  readFor(nodeId: string): Promise<Secret>;
  /** Fetches a key from the other servers. */
  learn(keyId: string): Promise<void>;
  /** Returns the ID of the new key. @throws BlixardError NODE_UNREACHABLE, OPERATION_ID_REUSED, STORE_* */
  replace(request: RequestOptions): Promise<string>;
}

export function createKeyCustody(options: KeyCustodyOptions): KeyCustody {
  const { keyring, view, announce } = options;
  const read = async (): Promise<Secret> => formatKeys(await keyring.all());
  // A former server may finish its calls for some minutes. With an infinite time, it no longer counts.
  const mayHaveKey = (id: string): boolean => isServer(view(), id, Infinity) && view().node(id)?.removed !== true;

  async function spreadNewKey(signal: AbortSignal | undefined): Promise<string> {
    const others = view()
      .nodes()
      .filter(({ id }) => id !== options.nodeId && mayHaveKey(id));
    const lost = others.find(({ alive }) => !alive);
    if (lost !== undefined) throw notSavedBy(lost.id);
    const keyId = await keyring.create();
    for (const { id } of others)
      await announce(id, keyId, signal).catch((cause: unknown) => Promise.reject(notSavedBy(id, cause)));
    return keyId;
  }

  return {
    read,
    async readFor(nodeId) {
      if (mayHaveKey(nodeId)) return read();
      throw new BlixardError("PERMISSION_DENIED", `node ${nodeId} is not a server, so it gets no key`);
    },
    learn: async (keyId) => void (await keyring.find(keyId)),
    replace({ operationId, signal }) {
      const operation = beginOperation(options, operationId, "replace the cluster's key", {});
      return replaceKey(options, operation, () => spreadNewKey(signal), { signal });
    },
  };
}

function notSavedBy(nodeId: string, cause?: unknown): BlixardError {
  return new BlixardError("NODE_UNREACHABLE", `server ${nodeId} cannot save a new key, so the old one stays in use`, {
    cause,
    hint: `Start it, or remove it with \`blixard node remove ${nodeId} --force\`. Then run this command again.`,
  });
}
