/** Finds out which object of an apply holds what another one needs. Pure. */
import { collide } from "#kinds/claims.ts";
import { rivalsOf } from "#kinds/declared/ingress-claims.ts";
import { type Claim, type ObjectName, pathOf } from "#kinds/kind.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { createClaimIndex } from "./claims.ts";
import type { Need, Transition } from "./steps.ts";

export interface Conflict {
  readonly holder: Transition;
  readonly need: Need;
}

export interface TransitionGraph {
  readonly transitions: readonly Transition[];
  /** Returns the transitions of those of the objects that the apply declares or deletes. */
  among(objects: readonly ObjectName[] | undefined): readonly Transition[];
  /** Returns what has to be freed before the step of this transition. */
  conflictsOf(taker: Transition): readonly Conflict[];
}

export function createTransitionGraph(view: StoreView, transitions: readonly Transition[]): TransitionGraph {
  const byPath = new Map(transitions.map((each) => [pathOf(each), each]));
  const holders = createClaimIndex<Transition>();
  for (const each of transitions) holders.add(each, each.held);
  const holdersOf = (taker: Transition, claims: readonly Claim[] = []) =>
    claims.flatMap((need) => holders.find(need).flatMap((holder) => (holder === taker ? [] : { holder, need })));
  return {
    transitions,
    among: (objects = []) => objects.flatMap((each) => byPath.get(pathOf(each)) ?? []),
    conflictsOf(taker) {
      const lasting = [...taker.wanted.flatMap((claim) => rivalsOf(view, claim)), ...(taker.withdrawn ?? [])];
      return [
        ...(taker.ownNeeds ?? []).map((need) => ({ holder: taker, need })),
        ...holdersOf(taker, taker.borrowed),
        // `checkClaims` has already reported a holder that keeps the claim.
        ...holdersOf(taker, lasting).filter(({ holder, need }) => !holder.wanted.some((kept) => collide(kept, need))),
      ];
    },
  };
}
