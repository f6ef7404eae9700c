import { BlixardError } from "#base/errors.ts";

/** A step of a conversion has reached its `maximumBytes`. If a quota has set that limit, the receiver says so instead. */
export class TooMuchData extends BlixardError {
  constructor(what: "disk" | "container image") {
    super("IMAGE_INVALID", `the ${what} has more data than an image may have`, {
      hint: "Use at most 64 GiB, and give the VM a disk of its own for data.",
    });
  }
}
