/** Changes maps so that they keep no empty entries. An index then never outgrows what it describes. */

export function setOrDelete<Key, T>(map: Map<Key, T>, key: Key, value: T | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}

/** Without a value, it deletes the key from the group. */
export function setIn<T>(groups: Map<string, Map<string, T>>, group: string, key: string, value: T | undefined): void {
  if (value === undefined) deleteIn(groups, group, key);
  else groups.getOrInsertComputed(group, () => new Map()).set(key, value);
}

export function addIn<T>(groups: Map<string, Set<T>>, group: string, member: T): void {
  groups.getOrInsertComputed(group, () => new Set()).add(member);
}

export function deleteIn<T>(groups: Map<string, Set<T> | Map<T, unknown>>, group: string, member: T): void {
  const members = groups.get(group);
  members?.delete(member);
  if (members?.size === 0) groups.delete(group);
}

export function addCount<Key>(counts: Map<Key, number>, key: Key, amount: number): void {
  const count = (counts.get(key) ?? 0) + amount;
  setOrDelete(counts, key, count === 0 ? undefined : count);
}
