/**
 * Keys for indexes that find the services of a VM, and the VMs of a service, without a look at all others. Pure.
 * A selector can match labels only if its key is one of theirs. `selects` then decides.
 */
import type { LabelTerm } from "../vm/label-term.ts";

export function keyOfSelector(networkId: string, selector: readonly LabelTerm[]): string {
  const term = selector.find(({ value, negated }) => value !== undefined && !negated);
  return term === undefined ? networkId : `${networkId} ${term.key}=${term.value}`;
}

export function keysOfLabels(networkId: string, labels: Readonly<Record<string, string>>): readonly string[] {
  return [networkId, ...Object.entries(labels).map(([key, value]) => `${networkId} ${key}=${value}`)];
}
