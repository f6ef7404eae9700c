/**
 * The cluster as the rules of single objects see it during a plan. It has the objects that are planned so far. What the
 * apply declares or deletes holds nothing in it, because `plan-order.ts` decides who gets what, and when.
 */
import type { ObjectReference } from "#gen/api/blixard/v1/object_pb.ts";
import {
  type Kind,
  type KindMessage,
  nameOf,
  type ObjectName,
  type ObjectOf,
  overrideView,
  pathOf,
} from "#kinds/kind.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export function createPlannedView(
  stored: StoreView,
  isInApply: (object: ObjectName) => boolean,
  reservedAddresses: ReadonlySet<string>,
) {
  const added = new Map<string, Map<string, ObjectOf>>();
  const addedOf = <T extends KindMessage>({ name }: Kind<T>) =>
    added.getOrInsertComputed(name, () => new Map()) as Map<string, ObjectOf<T>>;
  const claims = new Map<string, ReadonlyMap<string, ObjectReference>>();
  const publishers = [...stored.publishingVmIds].flatMap((id) => stored.vm(id)?.intent ?? []);
  const view = overrideView(stored, {
    reservedAddresses,
    object: (kind, project, name) =>
      addedOf(kind).get(pathOf({ kind: kind.name, project, name })) ?? stored.object(kind, project, name),
    objectById: (kind, id) =>
      addedOf(kind)
        .values()
        .find(({ metadata }) => metadata.id === id) ?? stored.objectById(kind, id),
    objects(kind, range) {
      // Only objects that use others compete with their own kind. A pruned network still has its range.
      const isHidden = (object: ObjectName): boolean =>
        addedOf(kind).has(pathOf(object)) || (kind.uses !== undefined && isInApply(object));
      const kept = stored.objects(kind, range).filter((object) => !isHidden(nameOf(kind, object)));
      const more = addedOf(kind)
        .values()
        .filter(({ metadata }) => (range?.project ?? metadata.project) === metadata.project);
      return [...kept, ...more].values();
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
    publishingVmIds: new Set(
      publishers.filter(({ project, name }) => !isInApply({ kind: "vm", project, name })).map(({ id }) => id),
    ),
  });
  return {
    view,
    add: (kind: Kind, object: ObjectOf): void => void addedOf(kind).set(pathOf(nameOf(kind, object)), object),
  };
}

/** In this view, no volume is attached. */
export function withoutVms(view: StoreView): StoreView {
  return overrideView(view, { vm: () => undefined });
}
