/** A removed node learns of its removal from this refusal. Pure. */
import { BlixardError } from "#base/errors.ts";

const FIELD = "node";

export function keyOfRemovedNode(nodeId: string): BlixardError {
  return new BlixardError("CERTIFICATE_INVALID", `node ${nodeId} was removed from the cluster`, {
    field: FIELD,
    hint: "An admin can give a new token: `blixard cluster token create`.",
  });
}

/** A certificate that has only expired has the same code, but a wrong clock must not end guests. */
export function isRemoval(error: unknown): boolean {
  return error instanceof BlixardError && error.code === "CERTIFICATE_INVALID" && error.field === FIELD;
}
