/**
 * The format of the store: what its keys are, and what they mean. The cluster's record and each snapshot name it. New
 * fields and new kinds need no new format, because readers keep or skip what they do not know.
 */
import { BlixardError } from "#base/errors.ts";

export const STORE_FORMAT = 1;

/** @param what for example "the store". @throws BlixardError VERSION_UNSUPPORTED */
export function checkStoreFormat(format: number, what: string): void {
  if (format <= STORE_FORMAT) return;
  throw new BlixardError(
    "VERSION_UNSUPPORTED",
    `${what} has format ${format}, and this release of Blixard reads formats up to ${STORE_FORMAT}`,
    { hint: "Use the newer release that wrote it. Nothing was changed, and no disk was touched." },
  );
}
