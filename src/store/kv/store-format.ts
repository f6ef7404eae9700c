/**
 * The format of the store: what its keys are, and what they mean. The cluster's record and each snapshot name it. New
 * fields and new kinds need no new format, because readers keep or skip what they do not know.
 *
 *   1   before projects. Its records name no format
 *   2   names are unique within a project. The default project has the keys of format 1, so no record is rewritten
 */
import { BlixardError } from "#base/errors.ts";

export const STORE_FORMAT = 2;

/** @param what for example "the store". @throws BlixardError VERSION_UNSUPPORTED */
export function checkStoreFormat(format: number, what: string): void {
  if (format <= STORE_FORMAT) return;
  throw new BlixardError(
    "VERSION_UNSUPPORTED",
    `${what} has format ${format}, and this release of Blixard reads formats up to ${STORE_FORMAT}`,
    { hint: "Use the newer release that wrote it. Nothing was changed, and no disk was touched." },
  );
}
