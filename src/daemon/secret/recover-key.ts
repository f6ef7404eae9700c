/** The part of `blixard cluster recover` that finds the cluster's key, or gives up the secrets. */
import { createReadStream } from "node:fs";
import { text } from "node:stream/consumers";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { listFirst } from "#model/names.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { acceptLoss, findLoss, type Loss, recordsWithSecrets } from "#store/secret/change-key.ts";
import { type ClusterKeys, createKey, createKeyring, formatKeys, parseKeys } from "#store/secret/keyring.ts";
import type { StoredRecord } from "#store/secret/sealed-record.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { keyFileIn } from "./server-keyring.ts";

export interface KeyChoice {
  /** Its keys are used besides those that the node has. */
  readonly keyFile: string | undefined;
  /** The operator accepts the loss of what no key opens. */
  readonly withoutKey: boolean;
}

const MAXIMUM_FILE_BYTES = 2 ** 20;

/** @throws BlixardError FILE_UNUSABLE */
export async function prepareKeyRecovery(dataDir: string, { keyFile, withoutKey }: KeyChoice) {
  const own = keyFileIn(dataDir);
  const keys = new Map([...(keyFile === undefined ? [] : await readGiven(keyFile)), ...parseKeys(await own.read())]);

  /** Changes nothing. @throws BlixardError CLUSTER_KEY_MISSING */
  async function check(records: AsyncIterable<StoredRecord>): Promise<Loss> {
    const loss = await findLoss(records, keys);
    if (loss.missingKeyIds.length === 0 || withoutKey) return loss;
    const places = [own.path, ...(keyFile === undefined ? [] : [keyFile])].join(" or ");
    const lost = [...(loss.hasAuthorities ? ["the certificate authorities"] : []), ...loss.objects];
    const cost = lost.length === 0 ? "" : ` but the values and keys of ${listFirst(lost, 6)}`;
    const message = `the cluster's key ${loss.missingKeyIds.join(" and ")} is not in ${places}`;
    throw new BlixardError("CLUSTER_KEY_MISSING", message, {
      hint: `Add --key-file with the file of \`blixard cluster key save\`, or with trust/cluster.key from the data directory of a server. If there is none, --without-key recovers everything${cost}.`,
    });
  }

  /** Leaves a store of which this node can read every record. @throws as `check` */
  async function complete(raw: KeyValueStore): Promise<Loss> {
    const loss = await check(recordsWithSecrets(raw));
    // A key that the node still has may have been replaced for a reason.
    await own.write(formatKeys(loss.missingKeyIds.length === 0 ? keys : new Map([...keys, createKey()])));
    await acceptLoss(raw, keys);
    return loss;
  }

  /** Call this after `complete`. */
  function open(raw: KeyValueStore): KeyValueStore {
    const keyMissing = (keyId: string) =>
      new BlixardError("CLUSTER_KEY_MISSING", `the cluster's key ${keyId} is not in ${own.path}`);
    return createSealingStore(raw, createKeyring({ file: own, askOthers: () => [], keyMissing }));
  }

  return { check, complete, open };
}

async function readGiven(path: string): Promise<ClusterKeys> {
  const hint = "Give a file that `blixard cluster key save` has written.";
  const content = await text(createReadStream(path, { end: MAXIMUM_FILE_BYTES })).catch((cause: unknown) => {
    throw new BlixardError("FILE_UNUSABLE", `${path} cannot be read`, { cause, hint });
  });
  const keys = parseKeys(new Secret(content));
  if (keys.size === 0) throw new BlixardError("FILE_UNUSABLE", `${path} contains no key of a cluster`, { hint });
  return keys;
}
