/** Checks that the objects of an apply fit together in the end. Pure. */
import { findHolders, isSameClaim } from "#kinds/claims.ts";
import { rivalsOf } from "#kinds/declared/ingress-claims.ts";
import type { Claim } from "#kinds/kind.ts";
import { createClaimIndex } from "./claims.ts";
import { claimTaken } from "./plan-stacks.ts";
import type { Attempt, Planning, Transition } from "./steps.ts";

/** Reports each claim that two objects would have in the end. */
export function checkClaims(planning: Planning, transitions: readonly Transition[], attempt: Attempt): void {
  const { view, isInApply } = planning;
  const final = createClaimIndex<Transition>();
  const has = ({ held }: Transition, claim: Claim): boolean => held.some((each) => isSameClaim(each, claim));
  const claims = transitions.flatMap((one) => one.wanted.map((claim) => ({ one, claim, isKept: has(one, claim) })));
  function requireFree(one: Transition, claim: Claim): void {
    const outsiders = one.step === undefined ? [] : findHolders(view, claim).filter((holder) => !isInApply(holder));
    const holder = final.find(claim).find((other) => other !== one) ?? outsiders[0];
    if (holder === undefined) return;
    attempt(one.index, () => {
      throw claimTaken(planning, claim, holder, one.project);
    });
  }
  // The newcomer gets the problem.
  for (const { one, claim } of claims.toSorted((a, b) => Number(b.isKept) - Number(a.isKept))) {
    for (const rival of rivalsOf(view, claim)) requireFree(one, rival);
    final.add(one, [claim]);
  }
  for (const one of transitions) for (const claim of one.withdrawn ?? []) requireFree(one, claim);
}
