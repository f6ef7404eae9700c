/**
 * Encrypts what is plain in the store: the records of release 0.1.0, and what its servers write during an upgrade. The
 * start of the last upgraded server finds all of them, and the daily pass those of a server that was removed instead.
 */
import type { Repetition } from "#base/tasks.ts";
import { type KeyedStore, sealWithPresentKey } from "#store/secret/change-key.ts";
import type { StartEnvironment } from "../node-environment.ts";

const INTERVAL_MS = 24 * 3_600_000;
const RETRY = { initialMs: 1_000, maximumMs: 300_000 };

export function keepRecordsSealed({ tasks, clock }: StartEnvironment, store: KeyedStore): Repetition {
  const warning = "could not encrypt all records of the store";
  return tasks.repeat({ name: "sealing", warning, clock, backoff: RETRY }, async (signal) => {
    await sealWithPresentKey(store, { signal });
    return INTERVAL_MS;
  });
}
