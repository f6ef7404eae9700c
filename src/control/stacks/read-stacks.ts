/**
 * Reads stacks. Pure.
 *
 * A record only gives names. The objects say what exists, and to which stack it belongs. So an undo, the way back of a
 * failed apply and a deletion by hand need not change the record, and a stack of release 0.2.0 needs none.
 */
import { create } from "@bufbuild/protobuf";
import {
  type Stack,
  StackNameSource,
  StackOriginSchema,
  StackSchema,
  type StackService,
  StackVolumeSchema,
} from "#gen/api/blixard/v1/stack_pb.ts";
import { StackRecordSchema } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { NETWORK_LABEL_PREFIX } from "#model/compose-labels.ts";
import { namedLike, nameInStackId, placeInStackId } from "#model/stack.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredStack } from "#store/records/stack-record.ts";
import { guessServices, isFromCompose, mountsOf } from "./guess-services.ts";
import {
  findWorkload,
  isWorkload,
  localPathOf,
  objectsIn,
  programPathOf,
  type StoredObject,
  workloadOf,
  workloadPathOf,
} from "./stack-objects.ts";

/** A stack exists while it has objects. */
export interface FoundStack {
  readonly record: StoredStack;
  readonly objects: readonly StoredObject[];
}

export const MAXIMUM_ORIGINS = 20;

export function idsOf({ stack, otherIds }: StoredStack): readonly string[] {
  return [stack.id, ...otherIds];
}

export function findRecord(view: StoreView, project: string, id: string): StoredStack | undefined {
  const records = [...(view.stacks.get(project)?.values() ?? [])].map(({ value }) => value);
  return records.find(({ otherIds }) => otherIds.includes(id)) ?? records.find(({ stack }) => stack.id === id);
}

export function findStacks(view: StoreView, project: string): readonly FoundStack[] {
  const records = [...(view.stacks.get(project)?.values() ?? [])].map(({ value }) => value);
  const byId = new Map([
    ...records.map((record) => [record.stack.id, record] as const),
    ...records.flatMap((record) => record.otherIds.map((id) => [id, record] as const)),
  ]);
  const present = objectsIn(view, project).filter(
    ({ appliedFrom, vm }) => appliedFrom !== "" && !(vm && isBeingDeleted(vm.intent)),
  );
  const groups = Map.groupBy(present, ({ appliedFrom }) => byId.get(appliedFrom)?.stack.id ?? appliedFrom);
  return Array.from(groups, ([id, objects]) => ({
    record: byId.get(id) ?? deriveRecord(view, project, id, objects),
    objects,
  }));
}

/** The history of applies still knows from where release 0.2.0 has applied a stack. */
function deriveRecord(view: StoreView, project: string, id: string, objects: readonly StoredObject[]): StoredStack {
  const place = placeInStackId(id);
  const headers = [...view.applies.values()]
    .filter(({ value }) => value.appliedFrom === id && value.apply.projects.includes(project))
    .map(({ value }) => value.header);
  const places = new Map(
    [...(place ? [{ ...place, folderLocation: "" }] : []), ...headers].map((each) => [each.location, each]),
  );
  places.delete("");
  const origins = Array.from(
    places.values().take(MAXIMUM_ORIGINS),
    ({ location, folderLocation, repositoryLocation }) =>
      create(StackOriginSchema, { location, folderLocation, repositoryLocation }),
  );
  const isCompose = objects.filter(isWorkload).some((object) => {
    const workload = findWorkload(view, object);
    return workload !== undefined && isFromCompose(workload);
  });
  const nameSource = place === undefined ? StackNameSource.UNSPECIFIED : StackNameSource.GUESSED;
  const stack = create(StackSchema, { id, project, name: nameInStackId(id), nameSource, isCompose, origins });
  return { ...create(StackRecordSchema), stack };
}

/**
 * Returns each program of the stack's workloads as a service. The latest apply that has declared a program gives it its
 * name, so one service can be there twice while it changes its kind.
 */
export function runningServicesOf(view: StoreView, { record, objects }: FoundStack): readonly StackService[] {
  const { project, services } = record.stack;
  const running = new Map<string, StackService>();
  for (const service of [...services, ...record.formerServices])
    if (workloadOf(view, project, service) !== undefined) running.getOrInsert(programPathOf(service), service);
  const named = new Set(running.values().map(workloadPathOf));
  const guessed = objects
    .filter((object) => isWorkload(object) && !named.has(localPathOf(object)))
    .flatMap((object) => findWorkload(view, object) ?? [])
    .flatMap((workload) => guessServices(view, workload));
  return [...running.values(), ...guessed.toSorted((left, right) => (left.name < right.name ? -1 : 1))];
}

/** Returns the stack with what exists of each service now, and without its status. */
export function describeStack(view: StoreView, found: FoundStack): Stack {
  const { stack, formerServices, undeclared } = found.record;
  const running = runningServicesOf(view, found);
  const byName = Map.groupBy(running, ({ name }) => name);
  const names = new Set(stack.services.map(({ name }) => name));
  const gone = new Set(undeclared.map(localPathOf));
  const declared = stack.services.map((service) => {
    const { profiles, isSkipped } = service;
    return { ...(byName.get(service.name)?.[0] ?? { ...service, kind: "" }), profiles, isSkipped };
  });
  const others = running
    .filter(({ name }) => !names.has(name))
    .map((service) => {
      const hasLeft = formerServices.includes(service) || gone.has(workloadPathOf(service));
      return { ...service, isSkipped: false, hasLeft };
    });
  const existing = new Set(found.objects.map(localPathOf));
  return {
    ...stack,
    services: [...declared, ...others.toSorted((a, b) => Number(a.hasLeft) - Number(b.hasLeft))].map((service) => ({
      ...service,
      objects: service.objects.filter((object) => existing.has(localPathOf(object))),
      volumes: presentVolumesOf(view, stack.project, service),
      networks: Object.keys(workloadOf(view, stack.project, service)?.labels ?? {})
        .filter((key) => key.startsWith(NETWORK_LABEL_PREFIX))
        .map((key) => key.slice(NETWORK_LABEL_PREFIX.length)),
    })),
    volumes: found.objects.filter(({ kind }) => kind === volumeKind.name).map(({ name }) => name),
  };
}

function presentVolumesOf(view: StoreView, project: string, service: StackService): StackService["volumes"] {
  const workload = workloadOf(view, project, service);
  if (workload === undefined) {
    const existing = service.volumes.filter(({ name }) => view.object(volumeKind, project, name) !== undefined);
    return existing.filter(({ path }, index) => existing.findIndex((other) => other.path === path) === index);
  }
  return mountsOf(workload, service.program).map((mount) => {
    const source = service.volumes.find(({ name }) => name === mount.name)?.source ?? "";
    return create(StackVolumeSchema, { ...mount, source });
  });
}

/** @param name or an ID. Empty: all stacks */
export function stacksNamed(view: StoreView, project: string, name: string): readonly FoundStack[] {
  return namedLike(findStacks(view, project), name, ({ record }) => [record.stack.name, ...idsOf(record)]);
}
