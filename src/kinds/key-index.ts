/** Finds objects by the `indexKey` of their kind, and sums their sizes, so that no rule has to look at all objects. */
import { addCount, addIn, deleteIn } from "#base/maps.ts";

interface Indexed<T> {
  readonly name: string;
  indexKey?(object: T): string;
  sizeOf?(object: T): number;
}

/** An object is in the index until `replace` gets it as `before`. */
export function createKeyIndex<T>() {
  const objects = new Map<string, Set<T>>();
  const sizes = new Map<string, number>();
  return {
    replace(kind: Indexed<T>, before: T | undefined, after: T | undefined): void {
      if (kind.indexKey === undefined) return;
      const keyOf = (object: T): string => `${kind.name}/${kind.indexKey?.(object)}`;
      if (before !== undefined) {
        deleteIn(objects, keyOf(before), before);
        addCount(sizes, keyOf(before), -(kind.sizeOf?.(before) ?? 0));
      }
      if (after !== undefined) {
        addIn(objects, keyOf(after), after);
        addCount(sizes, keyOf(after), kind.sizeOf?.(after) ?? 0);
      }
    },
    objects: ({ name }: Pick<Indexed<T>, "name">, key: string): Iterable<T> => objects.get(`${name}/${key}`) ?? [],
    size: ({ name }: Pick<Indexed<T>, "name">, key: string): number => sizes.get(`${name}/${key}`) ?? 0,
  };
}
