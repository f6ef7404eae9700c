/** Chooses the VM for a client of a published service: each in turn, and those that have just failed last. */
import type { Clock } from "#base/clock.ts";

export interface MemberChoice {
  /** Undefined removes the VM. */
  set(id: string, address: string | undefined): void;
  has(address: string): boolean;
  /** At most `count` addresses, in the order in which to try them. */
  next(count: number): readonly string[];
  avoid(address: string): void;
}

/** The cluster needs about this long to notice that a node is lost. */
const AVOID_MS = 10_000;

export function createMemberChoice(clock: Clock): MemberChoice {
  // The members are in the order of their turns.
  const members = new Map<string, { readonly address: string; avoidedUntilMs: number }>();
  const withAddress = (wanted: string) => members.values().find(({ address }) => address === wanted);
  return {
    set(id, address) {
      if (address === undefined) members.delete(id);
      else if (members.get(id)?.address !== address) members.set(id, { address, avoidedUntilMs: -Infinity });
    },
    has: (address) => withAddress(address) !== undefined,
    next(count) {
      const nowMs = clock.monotonicMs();
      const some = (isAvoided: boolean) =>
        members
          .entries()
          .filter(([, member]) => member.avoidedUntilMs > nowMs === isAvoided)
          .take(count);
      const chosen = [...some(false), ...some(true)].slice(0, count);
      for (const [id, member] of chosen.slice(0, 1)) {
        members.delete(id);
        members.set(id, member);
      }
      return chosen.map(([, { address }]) => address);
    },
    avoid(address) {
      const member = withAddress(address);
      if (member !== undefined) member.avoidedUntilMs = clock.monotonicMs() + AVOID_MS;
    },
  };
}
