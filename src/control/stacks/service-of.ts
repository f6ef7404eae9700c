/** The one lookup between the objects of the cluster and the names that their user has written. Pure. */
import type { Stack, StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import type { ObjectName } from "#kinds/kind.ts";
import { describe, listFirst } from "#model/names.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { comparableName, namedLike, nameInStackId } from "#model/stack.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { guessServiceName, isFromCompose } from "./guess-services.ts";
import { describeStack, findRecord, findStacks } from "./read-stacks.ts";
import { findWorkload, isWorkload, localPathOf, stackIdOf, workloadPathOf } from "./stack-objects.ts";

export interface ServiceNames {
  readonly stack: string;
  /** It is empty if the object is there for the whole stack. */
  readonly services: readonly string[];
}

const NAMED_SERVICES = 5;

/**
 * A member of a group and the run of a job count as their owner. Returns undefined unless the object comes from a Compose
 * file, because the user of a TOML file has written the object's own name.
 * @param program of a VM. Default: all of them
 */
export function serviceOf(view: StoreView, given: ObjectName, program?: string): ServiceNames | undefined {
  const { project } = given;
  const owner = given.kind === "vm" ? view.findVm(given.name, project)?.intent.owner : undefined;
  const object = owner === undefined ? given : { kind: owner.kind, project, name: owner.name };
  const id = stackIdOf(view, object);
  if (id === undefined || id === "") return undefined;
  const record = findRecord(view, project, id);
  const stack = record?.stack.name ?? nameInStackId(id);
  const [current, path] = [record?.stack.services ?? [], localPathOf(object)];
  const former = record?.formerServices ?? [];
  if (!isWorkload(object)) {
    const users = [current, former].map((some) => some.filter((each) => objectPathsOf(each).includes(path)));
    const names = users.find(({ length }) => length > 0)?.map(({ name }) => name);
    return record?.stack.isCompose === true ? { stack, services: [...new Set(names)] } : undefined;
  }
  const workload = findWorkload(view, object);
  if (workload === undefined || !isFromCompose(workload)) return undefined;
  const known = [...current, ...former].filter((each) => workloadPathOf(each) === path);
  const services = workload.programs
    .filter(({ name }) => program === undefined || program === (name || MAIN_PROGRAM))
    .map(({ name }) => known.find((each) => each.program === name)?.name ?? guessServiceName(workload, name));
  return { stack, services };
}

/** Returns whether the VM's Compose file suggests that its main program ends by itself. */
export function mayEndByItself(view: StoreView, { project, name, appliedFrom }: VmIntent): boolean {
  const services = appliedFrom ? findRecord(view, project, appliedFrom)?.stack.services : undefined;
  return services?.some(({ kind, object, mayEnd }) => mayEnd && kind === "vm" && object === name) === true;
}

/** `service web of stack shop` */
export function describeServices({ stack, services }: ServiceNames): string {
  const noun = services.length === 1 ? "service" : "services";
  return services.length === 0 ? `stack ${stack}` : `${noun} ${listFirst(services, NAMED_SERVICES)} of stack ${stack}`;
}

/** Returns the paths of the objects that exist for a service, besides its workload. */
export function objectPathsOf({ objects, volumes }: StackService): readonly string[] {
  return [...objects, ...volumes.map(({ name }) => ({ kind: volumeKind.name, name }))].map(localPathOf);
}

/**
 * Finds a service of a Compose project.
 * @param name `web`, `shop-web` or `shop/web`
 * @throws BlixardError STACK_CONFLICT if several stacks have it
 */
export function findService(
  view: StoreView,
  project: string,
  name: string,
): { readonly stack: Stack; readonly service: StackService } | undefined {
  const all = findStacks(view, project)
    .filter(({ record }) => record.stack.isCompose)
    .map((found) => describeStack(view, found))
    .flatMap((stack) => stack.services.map((service) => ({ stack, service })));
  const meant = namedLike(all, name, ({ stack, service }) => [service.name, `${stack.name}/${service.name}`]);
  const running = meant.filter(({ service }) => service.kind !== "");
  const [first, second] = running.length > 0 ? running : meant;
  if (name === "" || second === undefined) return name === "" ? undefined : first;
  const names = meant.map(({ stack, service }) => comparableName(`${stack.name}-${service.name}`));
  throw new BlixardError("STACK_CONFLICT", `several stacks have a service ${describe(name)}`, {
    hint: `Write one of these: ${listFirst(names, NAMED_SERVICES)}.`,
  });
}
