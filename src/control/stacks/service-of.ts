/** The one lookup from an object of the cluster to the names that its user has written. Pure. */
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import type { ObjectName } from "#kinds/kind.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { nameInStackId } from "#model/stack.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { guessServiceName } from "./guess-services.ts";
import { findRecord } from "./read-stacks.ts";
import { findWorkload, isWorkload, localPathOf, stackIdOf, workloadPathOf } from "./stack-objects.ts";

export interface ServiceName {
  readonly stack: string;
  /** Empty: the object is there for the whole stack, or for several services. */
  readonly service: string;
}

/**
 * A member of a group and the run of a job count as their owner. Returns undefined for an object without a stack.
 * @param program of a VM. Default: the main one
 */
export function serviceOf(view: StoreView, given: ObjectName, program = ""): ServiceName | undefined {
  const { project } = given;
  const owner = given.kind === "vm" ? view.findVm(given.name, project)?.intent.owner : undefined;
  const object = owner === undefined ? given : { kind: owner.kind, project, name: owner.name };
  const id = stackIdOf(view, object);
  if (id === undefined || id === "") return undefined;
  const record = findRecord(view, project, id);
  const stack = record?.stack.name ?? nameInStackId(id);
  const known = [...(record?.stack.services ?? []), ...(record?.formerServices ?? [])];
  const path = localPathOf(object);
  if (!isWorkload(object)) {
    const [only = "", second] = new Set(known.filter((each) => hasObject(each, path)).map(({ name }) => name));
    return { stack, service: second === undefined ? only : "" };
  }
  const own = program === MAIN_PROGRAM ? "" : program;
  const service = known.find((each) => workloadPathOf(each) === path && each.program === own)?.name;
  const workload = service === undefined ? findWorkload(view, object) : undefined;
  return { stack, service: service ?? (workload === undefined ? object.name : guessServiceName(workload, own)) };
}

/** Returns the paths of the objects that exist for a service, besides its workload. */
export function objectPathsOf({ objects, volumes }: StackService): readonly string[] {
  return [...objects, ...volumes.map(({ name }) => ({ kind: volumeKind.name, name }))].map(localPathOf);
}

function hasObject(service: StackService, path: string): boolean {
  return objectPathsOf(service).includes(path);
}
