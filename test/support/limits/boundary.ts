/** How a figure of docs/reference/limits.md is tested. `test/integration/limits.test.ts` ties these to its rows. */
import type { ApplyScene } from "../apply-scene.ts";

/** Asks for this amount. Resolves with the refusal, or with undefined if it is accepted. */
export type Attempt = (scene: ApplyScene, amount: number) => Promise<string | undefined>;

/** Each way in must accept the limit, and refuse the next amount. */
export interface Boundary {
  readonly what: string;
  readonly limit: number;
  /** The next amount is this much more. It is negative for a minimum. Default: 1. */
  readonly step?: number;
  /** Every refusal names the limit like this. Default: as a number. */
  readonly named?: RegExp;
  /** The server needs an authority of its own, which takes time. */
  readonly needsTrust?: boolean;
  readonly ways: Readonly<Record<string, Attempt>>;
}

/** Another test reaches the limit, and goes beyond it. */
interface TestedElsewhere {
  /** Its path below the repository, without `.test.ts`. */
  readonly file: string;
  readonly title: string;
}

/** No test has both sides of this figure, for this reason. */
interface Untested {
  readonly untested: string;
}

export type Check = Boundary | TestedElsewhere | Untested;

/** Each key is the first cell of a row. */
export type Checks = Readonly<Record<string, readonly [Check, ...Check[]]>>;

export function times<T>(count: number, make: (number: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index + 1));
}

export function pairsOf(count: number, make: (number: number) => readonly [string, string]): Record<string, string> {
  return Object.fromEntries(times(count, make));
}
