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
import { findObject, type ObjectChanges, projectOf } from "#kinds/plan-object.ts";
import { vmOf } from "#kinds/vm-settings.ts";
import { checkVariableNames } from "#model/vm/variable-mistakes.ts";
import { withTrueLabels, withTrueValues } from "#wire/hidden-values.ts";
import { callerOf, principalOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { parsePageRequest, readPage } from "./pages.ts";
import { showTo } from "./shown-objects.ts";

/** A status may depend on anything, so a watch computes all of them again, at most this often. */
const STATUS_INTERVAL_MS = 250;

export function createObjectHandler(kind: Kind, ports: ServerPorts): ServiceImpl<DescService> {
  const { objects, cache, clock } = ports;
  const present = (object: ObjectOf, context: HandlerContext): ObjectOf => showTo(context, ports).object(kind, object);

  function presentIfWarned({ metadata }: ObjectOf, context: HandlerContext): readonly ObjectOf[] {
    // It may have been deleted in an earlier turn, together with what its status needs.
    const stored = cache.snapshot().object(kind, metadata.project, metadata.name);
    const object = stored && present(stored, context);
    return object !== undefined && kind.warnings?.(object).length ? [object] : [];
  }

  function trueValuesOf(verb: ObjectVerb, request: ObjectChanges, context: HandlerContext) {
    const readPresent = (part: (object: ObjectOf) => unknown) => () => {
      const stored = verb === "update" ? findObject(cache.snapshot(), kind, request) : undefined;
      return { stored: stored && part(stored), shown: stored && part(present(stored, context)) };
    };
    const [readSpec, readLabels] = [readPresent(({ spec }) => spec), readPresent(({ metadata }) => metadata.labels)];
    return {
      ...(request.spec && { spec: withTrueValues(kind.specSchema, request.spec, "spec", readSpec) }),
      ...(request.labels && { labels: withTrueLabels(request.labels, readLabels) }),
    };
  }

  const change =
    (verb: ObjectVerb): ObjectCalls<HandlerContext>["update"] =>
    async (request, context) => {
      const { values, signal } = context;
      checkVariableNames(vmOf(request.spec)?.environment, "spec.vm.environment");
      const input = {
        ...request,
        ...trueValuesOf(verb, request, context),
        caller: callerOf(values),
        principal: principalOf(values),
      };
      const object = await objects[verb](kind, input, signal);
      // A status may need what the object uses, which may be gone after a deletion or before a repeated request.
      const exists =
        cache.snapshot().objectById(kind, object.metadata.id)?.metadata.project === object.metadata.project;
      return exists ? present(object, context) : object;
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
          const value = present(stored, context);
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
    async get(target, context) {
      const object = findObject(cache.snapshot(), kind, target);
      // Only a project can be outside the request's project, in which the caller's role was checked.
      if (maySee(principalOf(context.values), object.metadata.project)) return present(object, context);
      throw objectNotFound({ kind: kind.name, project: object.metadata.project, name: target.name });
    },
    async list({ pageSize = 0, pageToken = "", hasWarnings = false, ...filter }, context) {
      const { project, matches } = select(filter, context);
      const request = parsePageRequest({ pageSize, pageToken });
      const stored = cache.snapshot().objects(kind, { project, after: request.after });
      const all = stored.filter(matches);
      // Few objects have warnings, so one page may need the status of all of them.
      const wanted = hasWarnings
        ? await flatMapInTurns(all.toArray(), createTurns(clock, context.signal), (each) =>
            presentIfWarned(each, context),
          )
        : all.map((each) => present(each, context));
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
