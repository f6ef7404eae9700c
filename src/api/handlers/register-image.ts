/** What images and templates have in common. */
import type { Clock } from "#base/clock.ts";
import { BlixardError, errorCodes } from "#base/errors.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { outlastStoreTrouble } from "#store/kv/store-trouble.ts";
import type { ImportedImage } from "../ports.ts";

/** Maximum time until a write with an unknown outcome is visible in the store. */
const UNKNOWN_OUTCOME_MS = 60_000;
/** The upload may have taken an hour, so it is not given up while the servers change or elect a leader. */
const STORE_PATIENCE_MS = 30_000;
/** Maximum number of VMs in the response, because an image may have very many. */
const MAXIMUM_USERS = 100;

/**
 * Writes the manifest of stored content to the store. The content is kept if the manifest is, or may be, written.
 * @param write continues when the caller leaves: nobody would know whether a cancelled write has happened, and the
 * content of an image could be removed
 */
export async function registerImage<T>(imported: ImportedImage, clock: Clock, write: () => Promise<T>): Promise<T> {
  let releaseAfterMs = 0;
  try {
    return await outlastStoreTrouble({ clock, limitMs: STORE_PATIENCE_MS }, write);
  } catch (error) {
    if (mayHaveHappened(error)) releaseAfterMs = UNKNOWN_OUTCOME_MS;
    else await imported.discard();
    throw error;
  } finally {
    void clock.delay(releaseAfterMs).then(() => imported[Symbol.dispose]());
  }
}

/** The manifest may exist now or later, so the chunks must not be deleted. */
function mayHaveHappened(error: unknown): boolean {
  return !(error instanceof BlixardError) || errorCodes[error.code].fault === "system";
}

/** Names of VMs. */
export function imageUsers(view: Pick<StoreView, "imageUsers" | "vm">, name: string): string[] {
  const ids = view.imageUsers(name).values().take(MAXIMUM_USERS);
  return ids
    .map((id) => view.vm(id)?.intent.name ?? id)
    .toArray()
    .toSorted();
}
