/** Gives the new value of a secret to the objects whose fields name it. Pure. */
import { create } from "@bufbuild/protobuf";
import { ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { type Kind, type KindView, nameOf, type ObjectOf } from "#kinds/kind.ts";
import { planUpdate } from "#kinds/plan-object.ts";
import { secretKind, type StoredSecret, versionOf } from "#kinds/declared/secret/secret.ts";

export interface ObjectChange {
  readonly kind: Kind;
  readonly before: ObjectOf;
  readonly after: ObjectOf;
}

/** An object that cannot use the value keeps the one that it has, and says why. */
export function planFollowers(view: KindView, secret: StoredSecret): readonly ObjectChange[] {
  if (secret.spec.purpose === "vms") return [];
  const change = secret.metadata.updated ?? create(ChangeSchema);
  return [...view.usersOf(nameOf(secretKind, secret)).values()].flatMap((user) => {
    const kind = kindNamed(user.kind);
    const before = kind && view.objectById(kind, user.id);
    if (kind === undefined || before === undefined) return [];
    const { name, project, generation, secretReferences } = before.metadata;
    const outdated = secretReferences.filter(
      (reference) => reference.secret === secret.metadata.name && reference.version !== versionOf(secret),
    );
    if (outdated.length === 0) return [];
    try {
      const { after = before } = planUpdate(view, kind, { name, project }, change);
      // An apply that has just changed the secret goes on to the object, and expects its generation.
      return { kind, before, after: { ...after, metadata: { ...after.metadata, generation } } };
    } catch (error) {
      if (!(error instanceof BlixardError) || error.fault !== "user") throw error;
      const problem = error.message;
      if (outdated.every((reference) => reference.problem === problem)) return [];
      const marked = secretReferences.map((each) => (outdated.includes(each) ? { ...each, problem } : each));
      return { kind, before, after: { ...before, metadata: { ...before.metadata, secretReferences: marked } } };
    }
  });
}
