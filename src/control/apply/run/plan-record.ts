/** Makes the plan of a stored apply, in either direction, and leaves out what a plan must not do a second time. */
import type { ApplyProblem, Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ApplyItemRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import type { Turns } from "#base/turns.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { lookUpImage } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import { type ApplyInput, type Plan, planApply } from "../plan-apply.ts";
import { withStagedVersions } from "../plan-images.ts";
import { ownsVms } from "../plan-owners.ts";
import { reserveAddresses } from "../reserve-addresses.ts";
import type { Caller, Step } from "../steps.ts";
import { declareRollback, type EarlierItem, findStored, isEarlier, isImage } from "./earlier.ts";
import type { Authorship } from "./authorship.ts";
import type { Failure } from "./plan-next.ts";
import { BlixardError } from "#base/errors.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";

export interface RecordPlanning extends Pick<StoredApply, "header" | "project" | "appliedFrom"> {
  readonly view: StoreView;
  readonly caller: Caller;
  readonly items: readonly ApplyItemRecord[];
  readonly isPruning: boolean;
  /** See `ApplyInput`. */
  readonly isRollback: boolean;
  readonly timeMs: number;
  readonly turns: Turns;
}

export interface RecordPlan extends Plan {
  readonly reservedAddresses: ReadonlySet<string>;
  /** These sentences name what cannot go back. */
  readonly notes: readonly string[];
  /** It says why the rollback is not complete. An undo is refused with it. */
  readonly refusal?: BlixardError | undefined;
}

/** Each attempt leaves out up to 100 objects, and those that need them fail in the next. */
const MAXIMUM_ATTEMPTS = 10;
/** The user can accept the loss, or ask somebody with more rights. */
const REFUSALS = ["DISK_WOULD_BE_LOST", "PERMISSION_DENIED"] as const;

export async function planRecord(planning: RecordPlanning): Promise<RecordPlan> {
  const { view, items, timeMs, turns } = planning;
  const common = {
    ...planning.caller,
    header: { ...planning.header, deferPruning: !planning.isPruning },
    project: planning.project || undefined,
    appliedFrom: planning.appliedFrom,
    isRollback: planning.isRollback,
  };
  async function plan(input: ApplyInput, notes: readonly string[]): Promise<RecordPlan> {
    return { ...(await planApply(view, input, timeMs, turns)), reservedAddresses: reserveAddresses(input), notes };
  }
  // An apply that takes a stack down may have no items, and is no way back.
  if (planning.header.pruneAll || !items.every(isEarlier))
    return plan({ ...common, declarations: declarationsOf(items) }, []);
  // One object that cannot go back must not keep the others from it.
  const lost = new Set(findLost(view, items));
  const notes = [...lost].map(({ earlier }) => `${titleOfObject(earlier.object)} stays in the trash.`);
  const ending = new Set(items.filter((item) => item.declaration !== undefined && isStillEnding(view, item)));
  const waits = [...ending].map(({ earlier }) => `the deletion of VM ${earlier.object.name}`);
  let left = items.filter((item) => !lost.has(item) && !ending.has(item));
  let refusal = notes[0] === undefined ? undefined : new BlixardError("APPLY_NOT_UNDOABLE", notes[0].slice(0, -1));
  for (let attempt = 1; ; attempt++) {
    const { order, ...declared } = declareRollback(view, left, { ...planning, postponed: [...lost, ...ending] });
    const planned = await plan({ ...common, ...declared }, notes);
    const refused = new Map(planned.problems.map((problem) => [order[problem.declaration ?? -1], problem]));
    if (refused.size === 0 || refused.has(undefined) || attempt === MAXIMUM_ATTEMPTS) {
      const stopped = order.filter((object) => declared.retired.has(pathOf(object)));
      notes.push(
        ...stopped.map((object) => `${titleOfObject(object)} is only stopped, so that its disks keep their data.`),
        ...planned.dataNotes.map((note) => `On the way back, ${note}. No data is deleted.`),
      );
      return { ...planned, notes, waits: [...planned.waits, ...waits], refusal };
    }
    for (const item of left) {
      const problem = refused.get(item.earlier.object);
      if (problem === undefined) continue;
      const { note, error } = explainStay(item, problem);
      refusal ??= error;
      notes.push(note);
    }
    left = left.filter(({ earlier }) => !refused.has(earlier.object));
  }
}

/** The name of a VM is free only when its deletion has ended. */
function isStillEnding(view: StoreView, { earlier: { object } }: EarlierItem): boolean {
  const vm = object.kind === "vm" ? view.findVm(object.name, object.project) : undefined;
  return vm !== undefined && isBeingDeleted(vm.intent);
}

/** There is no `error` for a new object that something still uses, because the rest works as before beside it. */
export function explainStay(
  { declaration, earlier }: EarlierItem,
  problem: Pick<BlixardError | ApplyProblem, "code" | "message" | "hint">,
): { readonly note: string; readonly error?: BlixardError } {
  const title = titleOfObject(earlier.object);
  if (declaration === undefined && problem.code === "OBJECT_IN_USE")
    return { note: `${title} stays, because it is still in use.` };
  const message = `${title} cannot go back: ${problem.message}`;
  const code = REFUSALS.find((each) => each === problem.code);
  const hint = code ? (problem.hint ?? "") : "Remove the cause, and undo it again. Or apply an earlier file.";
  const note = code === "DISK_WOULD_BE_LOST" ? `${message}. ${hint}` : `${message}.`;
  return { note, error: new BlixardError(code ?? "APPLY_NOT_UNDOABLE", message, { hint }) };
}

/** A new object in its place would start without the data. */
export function findLost(view: StoreView, items: readonly EarlierItem[]): readonly EarlierItem[] {
  return items.filter(({ earlier }) => earlier.hasLostData && findStored(view, earlier.object) === undefined);
}

export function failureOfProblem({ targets }: Plan, { declaration, message, code, hint }: ApplyProblem): Failure {
  const target = targets.find(({ index }) => index === declaration);
  return { message: target === undefined ? message : `${titleOfObject(target)}: ${message}`, code, hint };
}

export function hasGuests(object: ObjectName): boolean {
  return object.kind === "vm" || ownsVms(object);
}

/**
 * After a failed release, a plan would release the same version again. And it would revert what users have done since,
 * such as stopping a VM.
 */
export function isRepetition(
  view: StoreView,
  { change }: Step,
  authorship: Authorship,
  isSettled: (path: string) => boolean,
): boolean {
  if (!(hasGuests(change) || isImage(change)) || (change.action !== "create" && change.action !== "update"))
    return false;
  // The leader may have ended between the change and its entry in the list.
  const group = change.kind === groupKind.name ? view.object(groupKind, change.project, change.name) : undefined;
  return isSettled(pathOf(change)) || authorship.isOwn(group?.assigned?.versions[0]?.created);
}

/** The caller has provided these, so the leader needs only their names. */
export function isProvided({ content }: Declaration): boolean {
  return content.case === "image" || content.case === "template";
}

/** An apply names the version of each image that it was accepted with. */
function declarationsOf(items: readonly ApplyItemRecord[]): readonly Declaration[] {
  return items.flatMap(({ declaration, imageDigest }) =>
    declaration ? { ...declaration, importedDigest: imageDigest } : [],
  );
}

/** Somebody may import another version while an object waits for its turn. The object would then get that one. */
export function findReplacedImage(
  view: StoreView,
  items: readonly ApplyItemRecord[],
  project: string,
): Failure | undefined {
  const images = declarationsOf(items.filter(({ imageDigest }) => imageDigest !== ""));
  const named = withStagedVersions(view, images, project);
  const replaced = images.find(
    (image) =>
      lookUpImage(named, { name: image.name, project: image.project || project })?.value.digest !==
      image.importedDigest,
  );
  const message = `image ${replaced?.name} was deleted or replaced during the apply`;
  return replaced && { message, code: "IMAGE_NOT_FOUND", hint: "Apply the file again." };
}
