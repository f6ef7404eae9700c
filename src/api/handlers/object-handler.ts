/** The service of any kind: passes changes to admission, and reads from the cache. */
import { type DescService, equals, toBinary } from "@bufbuild/protobuf";
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import type { ObjectVerb } from "#control/objects/object-admission.ts";
import { pause } from "#base/waiting.ts";
import { maySee } from "#model/access/principal.ts";
import { parseLabels } from "#model/names.ts";
import { isProjectKind, type Kind, nameOf, type ObjectOf, pathOf, TRASH, type Verb } from "#kinds/kind.ts";
import type { ObjectCalls, ObjectEvent, ObjectFilter } from "#kinds/object-calls.ts";
import { objectNotFound } from "#kinds/object-errors.ts";
import { findObject, projectOf, withStatus } from "#kinds/plan-object.ts";
import { withoutSecrets } from "#kinds/spec.ts";
import { vmOf } from "#kinds/vm-settings.ts";
import { checkVariableNames } from "#model/vm/variable-mistakes.ts";
import { callerOf, principalOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { parsePageRequest, readPage } from "./pages.ts";

/** A status may depend on anything, so a watch computes all of them again, at most this often. */
const STATUS_INTERVAL_MS = 250;

export function createObjectHandler(kind: Kind, { objects, cache, clock }: ServerPorts): ServiceImpl<DescService> {
  const present = (object: ObjectOf): ObjectOf =>
    withoutSecrets(kind, withStatus(cache.snapshot(), kind, object, clock.now()));

  function presentIfWarned({ metadata }: ObjectOf): readonly ObjectOf[] {
    // It may have been deleted in an earlier turn, together with what its status needs.
    const stored = cache.snapshot().object(kind, metadata.project, metadata.name);
    const object = stored && present(stored);
    return object !== undefined && kind.warnings?.(object).length ? [object] : [];
  }

  const change =
    (verb: ObjectVerb): ObjectCalls<HandlerContext>["update"] =>
    async (request, { values, signal }) => {
      checkVariableNames(vmOf(request.spec)?.environment, "spec.vm.environment");
      const input = { ...request, caller: callerOf(values), principal: principalOf(values) };
      const object = await objects[verb](kind, input, signal);
      // A status may need what the object uses, which may be gone after a deletion or before a repeated request.
      const exists =
        cache.snapshot().objectById(kind, object.metadata.id)?.metadata.project === object.metadata.project;
      return exists ? present(object) : object;
    };

  /** `project`: undefined for all projects. */
  function select(filter: ObjectFilter, { values }: HandlerContext) {
    const labels = Object.entries(parseLabels(filter.labels));
    const project = isProjectKind(kind) || filter.allProjects ? undefined : projectOf(kind, { ...filter, name: "" });
    return {
      project,
      matches: ({ metadata }: ObjectOf) =>
        metadata.project !== TRASH &&
        (project === undefined ? maySee(principalOf(values), metadata.project) : metadata.project === project) &&
        labels.every(([key, value]) => metadata.labels[key] === value),
    };
  }

  /** A slow reader gets the latest state of each object, and misses only intermediate ones. */
  async function* watch(filter: ObjectFilter, context: HandlerContext): AsyncGenerator<{ event: ObjectEvent }> {
    const { signal } = context;
    const { project, matches } = select(filter, context);
    const sent = new Map<string, ObjectOf>();
    const allIds = (): ReadonlySet<string> => {
      const existing = cache.snapshot().objects(kind, { project });
      return new Set([...sent.keys(), ...existing.map(({ metadata }) => metadata.id)]);
    };
    let isSynced = false;
    for await (const { everything, objectIds } of cache.subscribe(signal)) {
      for (const id of everything || kind.status ? allIds() : (objectIds.get(kind.name) ?? [])) {
        const stored = cache.snapshot().objectById(kind, id);
        if (stored !== undefined && matches(stored)) {
          const value = present(stored);
          const earlier = sent.get(id);
          sent.set(id, value);
          if (earlier === undefined || !equals(kind.schema, earlier, value))
            yield { event: { case: "changed", value } };
        } else if (sent.delete(id)) {
          yield { event: { case: "deleted", value: id } };
        }
      }
      if (!isSynced) yield { event: { case: "synced", value: true } };
      isSynced = true;
      if (kind.status) await pause(clock, STATUS_INTERVAL_MS, signal);
    }
  }

  const calls: ObjectCalls<HandlerContext> = {
    create: change("create"),
    update: change("update"),
    delete: change("delete"),
    async get(target, { values }) {
      const object = findObject(cache.snapshot(), kind, target);
      // Only a project can be outside the request's project, in which the caller's role was checked.
      if (maySee(principalOf(values), object.metadata.project)) return present(object);
      throw objectNotFound({ kind: kind.name, project: object.metadata.project, name: target.name });
    },
    async list({ pageSize = 0, pageToken = "", hasWarnings = false, ...filter }, context) {
      const { project, matches } = select(filter, context);
      const request = parsePageRequest({ pageSize, pageToken });
      const stored = cache.snapshot().objects(kind, { project, after: request.after });
      const all = stored.filter(matches);
      // Few objects have warnings, so one page may need the status of all of them.
      const wanted = hasWarnings
        ? await flatMapInTurns(all.toArray(), createTurns(clock, context.signal), presentIfWarned)
        : all.map(present);
      const page = readPage(wanted, request, {
        nameOf: (object) => pathOf(nameOf(kind, object)),
        bytesOf: (object) => toBinary(kind.schema, object).length,
      });
      return { items: page.items, nextPageToken: page.nextToken };
    },
    watch,
  };
  const methods = Object.entries(kind.methods).map(([verb, { localName }]) => [localName, calls[verb as Verb]]);
  return Object.fromEntries(methods) as ServiceImpl<DescService>;
}
