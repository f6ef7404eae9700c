/**
 * Decides what a guest does when its node loses contact. Pure. No guest can run on when it is cut off, start elsewhere,
 * and never run twice, so each rule gives up one of the three.
 *
 * - `may_overlap`: it runs on. Its group replaces it by a new member with another address, and it is never moved.
 * - `exclusive`: it is frozen when its node's lease ends, and starts elsewhere only after that.
 * - `two_copies`: it is frozen when its lease ends, and starts elsewhere only on the node with its copy.
 * - `one_copy`: it runs on, and never starts elsewhere.
 */
import type { VmOwner, VmSpec } from "../vm/vm.ts";

export type GuestRule = "may_overlap" | "exclusive" | "two_copies" | "one_copy";

/** @param spec the effective one, which includes the volumes */
export function guestRuleOf(
  spec: Pick<VmSpec, "onNodeLoss" | "diskCopies">,
  owner: Pick<VmOwner, "mayOverlap"> | undefined,
): GuestRule {
  if (spec.diskCopies > 1) return "two_copies";
  if (spec.onNodeLoss === "hold") return "one_copy";
  return owner?.mayOverlap === true ? "may_overlap" : "exclusive";
}
