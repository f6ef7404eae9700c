/** Translates between the objects for which nodes count calls, and the names that their user has written. Pure. */
import type { CallEnd } from "#gen/api/blixard/v1/call_pb.ts";
import type { Stack, StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { findStacks, type FoundStack, runningServicesOf, stacksNamed } from "#control/stacks/read-stacks.ts";
import { describeServices, findService } from "#control/stacks/service-of.ts";
import { stackIdOf } from "#control/stacks/stack-objects.ts";
import type { CallSubject } from "#model/calls/call-query.ts";
import { invalid, listFirst } from "#model/names.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export type NamedEnd = Pick<CallEnd, "kind" | "name" | "service" | "stack">;

export interface NamedSubjects {
  /** `service web of stack shop` */
  readonly description: string;
  readonly subjects: readonly CallSubject[];
  /** If it does not exist, nodes may still have its counts. */
  readonly exists: boolean;
}

const workloadKinds = ["group", "job", "vm"] as const;
const NAME = /^(?:(stack|group|job|vm|route)\/)?([\w.-]{1,128}(?:\/[\w.-]{1,128})?)$/;
const NAMED_NEIGHBOURS = 5;

/** A service keeps the name of its object when it changes its kind, for example because it gets replicas. */
export function ofAnyKind(name: string, program = ""): readonly CallSubject[] {
  return workloadKinds.map((kind) => ({ kind, name, program }));
}

/** Those that run come first. The others have left the file or changed their kind, but old counts may name them. */
function allServicesOf(view: StoreView, found: FoundStack): readonly StackService[] {
  const { stack, formerServices } = found.record;
  return [...runningServicesOf(view, found), ...stack.services, ...formerServices].filter(
    ({ object }) => object !== "",
  );
}

/** @throws BlixardError INVALID_ARGUMENT, STACK_CONFLICT */
export function findSubjects(view: StoreView, project: string, text: string): NamedSubjects {
  if (text === "") return { description: `project ${project}`, subjects: [], exists: true };
  const [, kind = "", name] = NAME.exec(text) ?? [];
  if (name === undefined) {
    const hint = "Write the name of a service or a stack, STACK/SERVICE, stack/NAME, group/NAME, job/NAME or vm/NAME.";
    throw invalid("name", "the name is not valid", hint);
  }
  const exists = (own: string): boolean => stackIdOf(view, { kind: own, project, name }) !== undefined;
  const service =
    kind === "" || (kind === "stack" && name.includes("/")) ? findService(view, project, name) : undefined;
  if (service !== undefined) return subjectsOfService(service.stack, service.service);
  const stacks = kind === "" || kind === "stack" ? stacksNamed(view, project, name) : [];
  const objects = new Set(stacks.flatMap((found) => allServicesOf(view, found)).map(({ object }) => object));
  if (objects.size > 0) {
    const description = `stack ${stacks[0]?.record.stack.name ?? name}`;
    return { description, subjects: [...objects].flatMap((object) => ofAnyKind(object)), exists: true };
  }
  const own = ([...workloadKinds, "route"] as const).find((each) => (kind === "" ? exists(each) : each === kind));
  if (own === undefined) return { description: `${kind} ${name}`.trim(), subjects: ofAnyKind(name), exists: false };
  // Nodes count the members of a group together, and so the runs of a job.
  const owner = own === "vm" ? view.findVm(name, project)?.intent.owner : undefined;
  const subject = {
    kind: workloadKinds.find((each) => each === owner?.kind) ?? own,
    name: owner?.name ?? name,
    program: "",
  };
  const description = `${subject.kind === "vm" ? "VM" : subject.kind} ${subject.name}`;
  return { description, subjects: [subject], exists: exists(own) };
}

function subjectsOfService(stack: Stack, service: StackService): NamedSubjects {
  const neighbours = stack.services.filter((other) => other !== service && other.object === service.object);
  const program = service.program || (neighbours.length > 0 ? MAIN_PROGRAM : "");
  const names = neighbours.map(({ name }) => name);
  const sharing = names.length === 0 ? "" : `, which shares its VM with ${listFirst(names, NAMED_NEIGHBOURS)}`;
  const description = describeServices({ stack: stack.name, services: [service.name] }) + sharing;
  return { description, subjects: ofAnyKind(service.object, program), exists: true };
}

/** @param port of a callee. It tells the services of one VM apart, if only one of them publishes it */
export type NameEnd = (party: CallSubject, port?: number) => NamedEnd;

export function createEndNames(view: StoreView, project: string): NameEnd {
  const byObject = Map.groupBy(
    findStacks(view, project).flatMap((found) => allServicesOf(view, found).map((service) => ({ found, service }))),
    ({ service }) => service.object,
  );
  return ({ kind, name, program }, port) => {
    const named = workloadKinds.some((each) => each === kind) ? (byObject.get(name) ?? []) : [];
    const isGone = named.length > 0 && stackIdOf(view, { kind, project, name }) === undefined;
    const own = named.filter(({ service }) => isGone || service.kind === kind);
    const programs = own.filter(
      ({ service }, index) => own.findIndex((other) => other.service.program === service.program) === index,
    );
    const meant = programs.filter(({ service }) =>
      program === "" ? service.targetPorts.includes(`${port}/tcp`) : program === (service.program || MAIN_PROGRAM),
    );
    const service = (meant.length > 0 ? meant : programs).map((each) => each.service.name).join(",");
    return { kind, name, service, stack: own[0]?.found.record.stack.name ?? "" };
  };
}
