/** The cluster's key for servers that have no data directory. */
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { createKeyring, type Keyring, type KeyringOptions } from "#store/secret/keyring.ts";

export function createMemoryKeyFile(content = new Secret("")) {
  let text = content;
  return { path: "cluster.key", read: async () => text, write: async (next: Secret) => void (text = next) };
}

export function createMemoryKeyring(askOthers: KeyringOptions["askOthers"] = () => []): Keyring {
  const keyMissing = (keyId: string) => new BlixardError("CLUSTER_KEY_MISSING", `nobody has the key ${keyId}`);
  return createKeyring({ file: createMemoryKeyFile(), askOthers, keyMissing });
}
