/**
 * The cluster as the rules of single objects see it during a plan. It has the objects that are planned so far. What the
 * apply declares or deletes holds nothing in it, because `plan-order.ts` decides who gets what, and when.
 */
import type { ObjectReference } from "#gen/api/blixard/v1/object_pb.ts";
import { FILE_ARCHIVES } from "#model/image/image.ts";
import {
  type Kind,
  type KindMessage,
  nameOf,
  type ObjectName,
  type ObjectOf,
  overrideView,
  pathOf,
} from "#kinds/kind.ts";
import { createKeyIndex } from "#kinds/key-index.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { mustBeProvided } from "./plan-images.ts";
import type { DeclaredObject } from "./steps.ts";

export function createPlannedView(
  stored: StoreView,
  declared: ReadonlyMap<string, DeclaredObject>,
  isInApply: (object: ObjectName) => boolean,
  reservedAddresses: ReadonlySet<string>,
) {
  const byPath = new Map<string, ObjectOf>();
  const lists = new Map<string, Map<string, ObjectOf>>();
  const byKey = createKeyIndex<ObjectOf>();
  const listOf = <T extends KindMessage>(kind: Kind<T>) =>
    lists.getOrInsertComputed(kind.name, () => {
      // Only objects that use others compete with their own kind. A pruned network still has its range.
      const kept = stored.objects(kind).filter((object) => kind.uses === undefined || !isInApply(nameOf(kind, object)));
      const list = new Map(kept.map((object) => [object.metadata.id, object]));
      for (const object of list.values()) byKey.replace(kind, undefined, object);
      return list;
    }) as Map<string, ObjectOf<T>>;
  const claims = new Map<string, ReadonlyMap<string, ObjectReference>>();
  const view = overrideView(stored, {
    reservedAddresses,
    // A diff sends no mounted files.
    isImageExpected: (project, name) =>
      name === FILE_ARCHIVES ||
      ["image", "template"].some((kind) => {
        const target = declared.get(pathOf({ kind, project, name }));
        return target !== undefined && mustBeProvided(stored, target);
      }),
    object: <T extends KindMessage>(kind: Kind<T>, project: string, name: string) =>
      (byPath.get(pathOf({ kind: kind.name, project, name })) as ObjectOf<T> | undefined) ??
      stored.object(kind, project, name),
    objectById: (kind, id) => listOf(kind).get(id) ?? stored.objectById(kind, id),
    objects: (kind, range) =>
      listOf(kind)
        .values()
        .filter(({ metadata }) => (range?.project ?? metadata.project) === metadata.project),
    objectsWithKey<T extends KindMessage>(kind: Kind<T>, key: string) {
      listOf(kind);
      return byKey.objects(kind, key) as Iterable<ObjectOf<T>>;
    },
    sizeWithKey(kind, key) {
      listOf(kind);
      return byKey.size(kind, key);
    },
    claims: (scope) =>
      claims.getOrInsertComputed(
        scope,
        () =>
          new Map(
            stored
              .claims(scope)
              .entries()
              .filter(([, holder]) => !isInApply(holder)),
          ),
      ),
  });
  return {
    view,
    add(kind: Kind, object: ObjectOf): void {
      byPath.set(pathOf(nameOf(kind, object)), object);
      byKey.replace(kind, listOf(kind).get(object.metadata.id), object);
      listOf(kind).set(object.metadata.id, object);
    },
  };
}

/** In this view, no volume is attached. */
export function withoutVms(view: StoreView): StoreView {
  return overrideView(view, { vm: () => undefined });
}
