/** Finds the stack of an apply in each of its projects, and keeps the apply from the objects of other stacks. Pure. */
import { isDeepStrictEqual } from "node:util";
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import { type Stack, StackNameSource, type StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { type Claim, type ObjectName, PROJECT_KIND } from "#kinds/kind.ts";
import { titleOfObject, valueTaken } from "#kinds/object-errors.ts";
import { comparableName, nameInStackId, placeInStackId, renamingHint } from "#model/stack.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredStack } from "#store/records/stack-record.ts";
import { adopted, hasDataOrGuests, planStack } from "../stacks/plan-stack.ts";
import { findRecord, findStacks, type FoundStack, idsOf } from "../stacks/read-stacks.ts";
import {
  kinshipOf,
  livingStacks,
  nameTaken,
  type Recognition,
  recogniseStack,
  requireOwnName,
  type StackRequest,
} from "../stacks/recognise-stack.ts";
import { describeServices, objectPathsOf, serviceOf } from "../stacks/service-of.ts";
import { localPathOf, stackIdOf, workloadPathOf } from "../stacks/stack-objects.ts";
import type { DeclaredObject, Planning, StackPlan } from "./steps.ts";

export interface StackInput {
  readonly header: ApplyHeader;
  /** Only a request from Compose files has them. The leader reads them from the stack's record. */
  readonly services?: readonly StackService[] | undefined;
  /** An earlier plan has recognised this stack, and its record is stored. */
  readonly appliedFrom?: string | undefined;
}

interface DeclaringRequest extends StackRequest {
  readonly declared: readonly DeclaredObject[];
}

/** @throws BlixardError STACK_CONFLICT, REQUEST_TOO_LARGE */
export function planStacks(
  view: StoreView,
  { header, services = [], appliedFrom }: StackInput,
  declared: readonly DeclaredObject[],
  projects: ReadonlySet<string>,
): StackPlan {
  const found = new Map([...projects].map((project) => [project, findStacks(view, project)]));
  const recognition = recogniseStack([...found.values()].flat(), { header, services, declared });
  const id = appliedFrom || recognition.id;
  const stored = [...projects].flatMap((project) => (id === "" ? [] : (findRecord(view, project, id) ?? [])));
  if (appliedFrom !== undefined || id === "") {
    const ids = new Set([...recognition.ids, id, ...stored.flatMap(idsOf)].filter(Boolean));
    return { ...recognition, id, ids, services, records: new Map(stored.map((each) => [each.stack.project, each])) };
  }
  const workloads = new Set(services.map(workloadPathOf));
  const home = (declared.find((each) => workloads.has(localPathOf(each))) ?? declared[0])?.project;
  const records = [...found].flatMap(([project, stacks]): readonly StoredStack[] => {
    const own = project === home ? services : [];
    if (own.length > 0) {
      const living = livingStacks(view, stacks);
      requireOwnName(living, id, { header, services });
      requireOwnData(view, living, id, { header, services, declared });
    }
    const before = stacks.filter((each) => isAmong(each, recognition));
    if (header.pruneAll)
      return before.filter(({ record }) => record.stack.id === id).map((each) => adopted(view, each));
    const inProject = declared.filter((each) => each.project === project);
    return [planStack({ ...recognition, view, header, project, before, declared: inProject, services: own })];
  });
  return { ...recognition, services, records: new Map(records.map((each) => [each.stack.project, each])) };
}

/**
 * A stack of release 0.2.0 has neither fingerprints nor a known folder. So the settings of its VMs with data say whether a
 * file without a name, which has the same services, is that application. Its own file must not start on empty volumes,
 * and no other one may get its data.
 * @throws BlixardError STACK_CONFLICT
 */
function requireOwnData(view: StoreView, stacks: readonly Stack[], id: string, request: DeclaringRequest): void {
  const { compose } = request.header;
  if (compose?.nameSource !== StackNameSource.GUESSED) return;
  const own = stacks.find((stack) => stack.id === id);
  for (const stack of own === undefined ? stacks.filter(({ isCompose }) => isCompose) : [own]) {
    const hasFingerprints = stack.services.some(({ fingerprint }) => fingerprint !== "");
    if (hasFingerprints || kinshipOf(stack, request) !== "same services") continue;
    const agreements = compareVmsWithData(view, stack, request);
    if (stack === own && agreements.includes(false)) throw nameTaken(stack);
    if (stack !== own && agreements.length > 0 && !agreements.includes(false))
      throw new BlixardError(
        "STACK_CONFLICT",
        `this file looks like stack ${stack.name}, whose folder the cluster does not know. As ${compose.name}, it would start a second time, with empty volumes`,
        { hint: renamingHint(stack.name, compose.name) },
      );
  }
}

/** Says for each VM with volumes whether the file gives its service the same variables and the same command. */
function compareVmsWithData(view: StoreView, stack: Stack, { services, declared }: DeclaringRequest): boolean[] {
  return stack.services.flatMap(({ name, kind, object, program }) => {
    const stored = kind === "vm" && program === "" ? view.findVm(object, stack.project)?.intent.spec : undefined;
    const service = services.find((each) => comparableName(each.name) === comparableName(name));
    const content = declared.find((each) => each.kind === "vm" && each.name === service?.object)?.declaration.content;
    if (stored === undefined || stored.volumes.length === 0 || content?.case !== "vm") return [];
    const { environment = [], command = [] } = content.value.spec ?? {};
    return (
      isDeepStrictEqual(new Set(stored.environment), new Set(environment)) && isDeepStrictEqual(stored.command, command)
    );
  });
}

function isAmong({ record }: FoundStack, { ids }: Recognition): boolean {
  return ids.has(record.stack.id);
}

/**
 * A file must not prune what another one declares by now, so such an object leaves its stack. Two kinds of files only
 * repeat what others declare, and do not count: one file of an applied folder, and one with no object of its own, such
 * as an export.
 */
export function recogniseOtherStacks(
  view: StoreView,
  header: ApplyHeader,
  { id, ids }: Recognition,
  targets: readonly DeclaredObject[],
): Planning["isOfOtherStack"] {
  const isOwn = (target: DeclaredObject): boolean => {
    const from = stackIdOf(view, target);
    return target.kind !== "image" && target.kind !== "template" && (from === undefined || ids.has(from));
  };
  const counts = id !== "" && (header.set !== "" || targets.some(isOwn));
  const isOfFolder = (from: string): boolean =>
    nameInStackId(from).endsWith("/") && placeInStackId(from)?.location === header.folderLocation;
  return (from = "") => counts && from !== "" && !ids.has(from) && !isOfFolder(from);
}

/**
 * Returns a check that refuses an object which another stack still declares. TOML files can share what has neither data
 * nor guests, such as a network, and a file without a name may be another checkout of the other one.
 */
export function createTakeoverCheck({
  view,
  header,
  stack,
  isOfOtherStack,
}: Planning): (target: DeclaredObject) => void {
  const ofServices = new Set(stack.services.flatMap(objectPathsOf));
  return (target) => {
    const from = stackIdOf(view, target) ?? "";
    if (target.kind === PROJECT_KIND || !isOfOtherStack(from)) return;
    const path = localPathOf(target);
    if (!hasDataOrGuests(target) && !ofServices.has(path)) return;
    const other = findRecord(view, target.project, from);
    if (other?.undeclared.some((each) => localPathOf(each) === path) === true) return;
    const isSameFile = other?.stack.origins.some(({ location }) => location === header.location) === true;
    const areNamed = other !== undefined && header.set !== "" && placeInStackId(from) === undefined && !isSameFile;
    if (header.compose === undefined && other?.stack.isCompose !== true && !areNamed) return;
    const name = other?.stack.name ?? nameInStackId(from);
    const isSharable = header.compose !== undefined && target.kind === volumeKind.name;
    throw new BlixardError("STACK_CONFLICT", `${titleOfObject(target)} belongs to stack ${name}`, {
      field: "name",
      hint: isSharable
        ? "Give the volume another name, or none. To use that stack's volume, mark it with `external: true`."
        : `Give it another name. To move it here, first apply the file of ${name} without it.`,
    });
  };
}

/** Names the service that has a port or a host name. A file whose stack has had another name must not get other ports. */
export function claimTaken(
  { view, header, stack }: Planning,
  claim: Claim,
  holder: ObjectName,
  project: string,
): BlixardError {
  const names = header.compose && holder.project === project ? serviceOf(view, holder) : undefined;
  if (header.compose === undefined || names?.services[0] === undefined) return valueTaken(claim, holder, project);
  const id = stackIdOf(view, holder) ?? "";
  const other = stack.ids.has(id)
    ? undefined
    : livingStacks(view, findStacks(view, project)).find((each) => each.id === id);
  const mayBeRenamed =
    other !== undefined &&
    header.compose.nameSource !== StackNameSource.CHOSEN &&
    kinshipOf(other, { header, services: stack.services }) !== "none";
  const by = describeServices(names);
  return new BlixardError("VALUE_TAKEN", `${claim.description} is already used by ${by}`, {
    field: claim.field,
    hint: mayBeRenamed ? renamingHint(names.stack, header.compose.name) : (claim.hint ?? "Choose another one."),
  });
}
