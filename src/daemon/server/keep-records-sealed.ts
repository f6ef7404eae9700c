/**
 * Encrypts the records that release 0.1.0 has stored in plain text. Each server then erases the plain copies from the
 * files of its member.
 */
import type { Repetition } from "#base/tasks.ts";
import { plainRecordsKey } from "#store/kv/keys.ts";
import { sealWithPresentKey } from "#store/secret/change-key.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { NodeStore } from "./start-store.ts";

const INTERVAL_MS = 24 * 3_600_000;
const WAIT_MS = 30_000;
const RETRY = { initialMs: 1_000, maximumMs: 300_000 };

export function keepRecordsSealed({ tasks, clock, telemetry }: StartEnvironment, store: NodeStore): Repetition {
  const { raw, history } = store;
  const warning = "could not encrypt all records of the store, or erase their plain copies";

  return tasks.repeat({ name: "sealing", warning, clock, backoff: RETRY }, async (signal) => {
    await sealWithPresentKey(store, { signal });
    const { modRevision = 0n } = (await raw.get(plainRecordsKey, { signal })) ?? {};
    if (history === undefined || modRevision <= (await history.erasedRevision())) return INTERVAL_MS;
    if (!(await history.erase(modRevision, signal))) return WAIT_MS;
    telemetry.logger.info("erased the plain copies of encrypted records from the store's files");
    return 0;
  });
}
