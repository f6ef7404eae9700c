/**
 * Checks an invariant whose violation could lose data or let a guest run twice. A failure is a bug in Blixard, never bad
 * input. Assert before the step that would do the harm, so that the error leaves the safe state:
 *
 * - A relay ends at once. The guest's writes wait, and the daemon starts a new relay, to which QEMU repeats them.
 * - The guardian must go on, because its guests would end with it. Its fence freezes the guest first, and it logs the error.
 * - A server does not store the change. It logs the error, and goes on with other VMs.
 */
import { BlixardError } from "./errors.ts";

let onFailure: ((error: BlixardError) => void) | undefined;

/** @param invariant says what always holds @throws BlixardError INTERNAL */
export function assert(holds: boolean, invariant: string): asserts holds {
  if (holds) return;
  const error = new BlixardError("INTERNAL", `an assertion has failed: ${invariant}`, {
    hint: "This is a bug in Blixard. Please report it, with the archive of `blixard node report`.",
  });
  onFailure?.(error);
  throw error;
}

/** The listener gets each failure in this process before any caller can catch it. It replaces the previous listener. */
export function onFailedAssertion(listener: (error: BlixardError) => void): void {
  onFailure = listener;
}
