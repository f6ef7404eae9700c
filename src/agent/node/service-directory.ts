/** Knows which services may select which members, so that a change of one costs no look at all others. */
import { addIn, deleteIn, setIn, setOrDelete } from "#base/maps.ts";
import type { NetworkService } from "#model/network/network.ts";
import { keyOfSelector, keysOfLabels } from "#model/network/selector-keys.ts";

interface Labelled {
  readonly networkId: string;
  readonly labels: Readonly<Record<string, string>>;
}

export function createServiceDirectory() {
  const services = new Map<string, NetworkService>();
  const servicesByKey = new Map<string, Map<string, NetworkService>>();
  const memberIdsByKey = new Map<string, Set<string>>();
  const keyOf = ({ networkId, selector }: NetworkService): string => keyOfSelector(networkId, selector);
  const keysOf = (member: Labelled | undefined) => (member ? keysOfLabels(member.networkId, member.labels) : []);

  return {
    service: (id: string): NetworkService | undefined => services.get(id),
    /** Returns the IDs of the members that it may select now, or may have selected before. */
    setService(id: string, next: NetworkService | undefined): readonly string[] {
      const before = services.get(id);
      if (before !== undefined) deleteIn(servicesByKey, keyOf(before), id);
      if (next !== undefined) setIn(servicesByKey, keyOf(next), id, next);
      setOrDelete(services, id, next);
      return [before, next].flatMap((each) => [...((each && memberIdsByKey.get(keyOf(each))) ?? [])]);
    },
    setMember(id: string, before: Labelled | undefined, after: Labelled | undefined): void {
      for (const key of keysOf(before)) deleteIn(memberIdsByKey, key, id);
      for (const key of keysOf(after)) addIn(memberIdsByKey, key, id);
    },
    /** Returns the services that may select the member, in the order of their IDs. */
    candidatesOf: (member: Labelled): readonly NetworkService[] =>
      keysOf(member)
        .flatMap((key) => [...(servicesByKey.get(key)?.values() ?? [])])
        .toSorted((left, right) => (left.id < right.id ? -1 : 1)),
  };
}
