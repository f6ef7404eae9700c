/** The cache's tables for all kinds: objects by path and by ID, who uses them, and who holds which unique value. */
import { create } from "@bufbuild/protobuf";
import { addIn, deleteIn, setIn, setOrDelete } from "#base/maps.ts";
import { MetadataSchema, type ObjectReference } from "#gen/api/blixard/v1/object_pb.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { type Kind, type KindMessage, type ObjectOf, pathOf } from "#kinds/kind.ts";
import { createKeyIndex } from "#kinds/key-index.ts";
import { useOfProject } from "#kinds/links.ts";
import { parseSpec } from "#kinds/spec.ts";
import type { ServingHistory } from "#model/group/serving-history.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { holderCodec, objectCodec, servingHistoryCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { type SomeTables, valueOf } from "./record-table.ts";
import { compareStrings, createSortedSet } from "./sorted-set.ts";
import type { StoreView } from "./store-view.ts";

const BUILT_IN_ID = "00000000-0000-8000-8000-000000000000";
const noHolders: ReadonlyMap<string, ObjectReference> = new Map();
const noPaths: ReadonlySet<string> = new Set();

/** Flows are shown for five minutes, and a cluster deletes fewer VMs in that time. */
const MAXIMUM_FORMER_HOLDERS = 10_000;

export function createObjectIndex() {
  const byPath = new Map<string, Versioned<ObjectOf>>();
  /** The key is `kind/id`. */
  const byId = new Map<string, ObjectOf>();
  const paths = createSortedSet(compareStrings);
  const byKey = createKeyIndex<ObjectOf>();
  const users = new Map<string, Map<string, ObjectReference>>();
  const usedPaths = new Map<string, Set<string>>();
  const claims = new Map<string, Map<string, ObjectReference>>();
  const claimRevisions = new Map<string, bigint>();
  /** The keys are a scope and a value. The oldest comes first. */
  const formerHolders = new Map<string, ObjectReference>();
  const servingHistories = new Map<string, Versioned<ServingHistory>>();
  const historyIds = new Map<string, Set<string>>();
  const holderOf = valueOf(holderCodec);
  let changeCount = 0;

  function replace(kind: Kind, path: string, next: Versioned<ObjectOf> | undefined): readonly string[] {
    const before = byPath.get(path)?.value.metadata.id;
    byKey.replace(kind, byPath.get(path)?.value, next?.value);
    // It may have got another path in the same transaction.
    if (byId.get(`${kind.name}/${before}`) === byPath.get(path)?.value) byId.delete(`${kind.name}/${before}`);
    if (next === undefined) {
      byPath.delete(path);
      paths.delete(path);
    } else {
      byPath.set(path, next);
      byId.set(`${kind.name}/${next.value.metadata.id}`, next.value);
      paths.add(path);
    }
    return [before, next?.value.metadata.id].filter((id) => id !== undefined);
  }

  // The default project is stored only when someone changes it, so no start of a cluster has to create it.
  replace(projectKind, pathOf(useOfProject(DEFAULT_PROJECT)), { value: unchangedDefaultProject(), modRevision: 0n });

  return {
    view: {
      object: <T extends KindMessage>(kind: Kind<T>, project: string, name: string) =>
        byPath.get(pathOf({ kind: kind.name, project, name }))?.value as ObjectOf<T> | undefined,
      objectById: <T extends KindMessage>(kind: Kind<T>, id: string) =>
        byId.get(`${kind.name}/${id}`) as ObjectOf<T> | undefined,
      *objects<T extends KindMessage>(
        kind: Kind<T>,
        { project, after = "" }: Parameters<StoreView["objects"]>[1] = {},
      ) {
        const prefix = project === undefined ? `${kind.name}/` : `${kind.name}/${project}/`;
        for (const path of paths.from(after > prefix ? after : prefix)) {
          if (!path.startsWith(prefix)) return;
          if (path !== after) yield byPath.get(path)?.value as ObjectOf<T>;
        }
      },
      objectsWithKey: <T extends KindMessage>(kind: Kind<T>, key: string) =>
        byKey.objects(kind, key) as Iterable<ObjectOf<T>>,
      sizeWithKey: byKey.size,
      servingHistories,
      historyIdsOf: (vmId) => historyIds.get(vmId) ?? noPaths,
      objectRevision: (object) => byPath.get(pathOf(object))?.modRevision,
      usersOf: (used) => users.get(pathOf(used)) ?? noHolders,
      pathsUsedBy: (id) => usedPaths.get(id) ?? noPaths,
      claims: (scope) => claims.get(scope) ?? noHolders,
      formerHolder: (scope, value) => formerHolders.get(`${scope}/${value}`),
      claimRevision: (scope) => claimRevisions.get(scope) ?? 0n,
    } satisfies Partial<StoreView>,
    changeCount: () => changeCount,
    // Uses and claims wake nobody, because they change together with their holder.
    tables: {
      objects(of, rest, entry) {
        const kind = kindNamed(of);
        // A newer release may have more kinds.
        if (kind === undefined) return undefined;
        changeCount++;
        return { kind: "object", of, ids: replace(kind, `${of}/${rest}`, entry && objectCodec(kind).decode(entry)) };
      },
      "serving-history"(id, _rest, entry) {
        for (const { vmId } of servingHistories.get(id)?.value.members ?? []) deleteIn(historyIds, vmId, id);
        setOrDelete(servingHistories, id, entry && servingHistoryCodec.decode(entry));
        for (const { vmId } of servingHistories.get(id)?.value.members ?? []) addIn(historyIds, vmId, id);
      },
      uses(kind, rest, entry) {
        const [project = "", name = "", userId = ""] = rest.split("/");
        const path = pathOf({ kind, project, name });
        setIn(users, path, userId, entry && holderOf(entry));
        if (entry === undefined) deleteIn(usedPaths, userId, path);
        else addIn(usedPaths, userId, path);
      },
      claims(encodedScope, encodedValue, entry) {
        const [scope, value] = [decodeURIComponent(encodedScope), decodeURIComponent(encodedValue)];
        const before = claims.get(scope)?.get(value);
        setIn(claims, scope, value, entry && holderOf(entry));
        setOrDelete(formerHolders, `${scope}/${value}`, entry === undefined ? before : undefined);
        if (formerHolders.size > MAXIMUM_FORMER_HOLDERS) formerHolders.delete(formerHolders.keys().next().value ?? "");
        if (!claims.has(scope)) claimRevisions.delete(scope);
        else if (entry !== undefined && entry.modRevision > (claimRevisions.get(scope) ?? 0n))
          claimRevisions.set(scope, entry.modRevision);
      },
    } satisfies SomeTables,
  };
}

function unchangedDefaultProject(): ObjectOf {
  const name = DEFAULT_PROJECT;
  const metadata = create(MetadataSchema, { id: BUILT_IN_ID, name, project: name, generation: 1 });
  return { ...create(projectKind.schema), metadata, spec: parseSpec(projectKind, undefined) };
}
