/** The converter of layers needs this error, but none of the schemas in `oci-image.ts`, which take long to load. */
import { BlixardError } from "#base/errors.ts";

/** @param why a clause */
export function invalidOciImage(why: string, cause?: unknown): BlixardError {
  return new BlixardError("IMAGE_INVALID", `the container image cannot be used: ${why}`, {
    cause,
    hint: "Save it again, for example with `skopeo copy docker://IMAGE oci-archive:FILE`.",
  });
}
