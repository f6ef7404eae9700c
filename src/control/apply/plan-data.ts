/**
 * Holds a plan to the rule that no program finds other data than it had, unless the user said so. It collects the programs
 * before and after the apply, and `compareData` compares them. Changes nothing.
 *
 *   an apply or an undo      each difference needs consent
 *   the automatic rollback   has nobody to ask. A program may lose a mount, or get its volume at the earlier path, and a
 *                            note says so. One that would get another volume in place of one with data does not go back
 *
 * Refusing every difference would leave a bad version running only because it has added a volume. Accepting all would
 * split the writes of a database between two volumes at night.
 */
import { isMessage } from "@bufbuild/protobuf";
import { GroupSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { addIn } from "#base/maps.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { targetOf } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import { nameOf, type ObjectName, type ObjectOf, pathOf } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { type GivenVm, readGivenVm, vmOf } from "#kinds/vm-settings.ts";
import { keyOfVolume, SERVICE_LABEL } from "#model/compose-labels.ts";
import { listFirst } from "#model/names.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { withCommandsIn } from "#model/project.ts";
import { nameInStackId } from "#model/stack.ts";
import {
  compareData,
  type DataChange,
  type DataPlace,
  type DataProgram,
  isSameStorage,
  mountsOfPrograms,
} from "#model/vm/program-data.ts";
import { isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { trashOf } from "#store/cache/trash-content.ts";
import { minuteText } from "#wire/common-codec.ts";
import { consentOf } from "./consent.ts";
import { checkFoldersOfGroup } from "./image-data.ts";
import type { Attempt, Planning, Transition } from "./steps.ts";

interface Program extends DataProgram {
  readonly object: ObjectName;
  /** For example "service db". */
  readonly title: string;
  readonly isOfCompose: boolean;
  readonly image: string;
}

type Change = DataChange<Program>;

export interface DataFacts {
  /** These are the transitions of the declared objects. */
  readonly staying: readonly Transition[];
  /** The files no longer declare these objects, or the way back deletes them. */
  readonly undeclared: readonly ObjectName[];
  /** Has the position of each object that the way back deletes, by its path. */
  readonly positions: ReadonlyMap<string, number>;
  /** See `ApplyInput`. */
  readonly isRollback?: boolean | undefined;
  readonly retired?: ReadonlySet<string> | undefined;
}

export interface DataPlan {
  /** Their steps say which data a program leaves. */
  readonly staying: readonly Transition[];
  /** A program no longer finds the data of these volumes and VMs where it had it. */
  readonly left: readonly ObjectName[];
  /** These of them are volumes without data. */
  readonly leftEmpty: readonly ObjectName[];
  /** These sentences say where. */
  readonly notes: readonly string[];
  readonly warnings: readonly string[];
}

const NAMED_CHANGES = 3;

export function planData(planning: Planning, facts: DataFacts, attempt: Attempt): DataPlan {
  const { staying, undeclared, positions, isRollback = false, retired } = facts;
  const others = findBystanders(planning.view, [...staying, ...undeclared]);
  const before = [...staying, ...undeclared, ...others].flatMap((object) => programsNow(planning.view, object));
  const planned = staying.flatMap((each) => (retired?.has(pathOf(each)) ? [] : programsPlanned(planning, each)));
  const { programs: after, renamed } = followRenames(planning, before, planned);
  // A service with a new name may as well be another one. Only a volume in place of the earlier one speaks against that.
  const changes = compareData(before, after).filter(
    (change) => change.gets !== undefined || !renamed.has(change.after),
  );
  const consent = consentOf(planning.header);
  const deleted = new Set(planning.header.prune ? undeclared.filter(consent.mayDelete).map(pathOf) : []);
  function isAccepted(change: Change): boolean {
    const owner = ownerOfData(change);
    if (consent.mayLeave(owner) || (change.gets === undefined && deleted.has(pathOf(owner)))) return true;
    return isRollback && !splitsData(planning.view, change);
  }
  const indexes = new Map([...positions, ...staying.map((each) => [pathOf(each), each.index] as const)]);
  for (const [host, refused] of byHost(changes.filter((change) => !isAccepted(change)))) {
    const tied = isRollback ? hostsTiedTo(host, [...before, ...after]) : [host];
    for (const path of tied) if (indexes.has(path)) attempt(indexes.get(path), () => refuse(refused, isRollback));
  }
  const ofHosts = byHost(changes);
  return {
    staying: staying.map((each) => withChanges(each, ofHosts.get(pathOf(each)) ?? [])),
    left: changes.map(ownerOfData),
    leftEmpty: changes.map(ownerOfData).filter((owner) => isEmptyVolume(planning.view, owner)),
    notes: [...changes, ...(isRollback ? findReturnedGroups(planning.view, staying, after) : [])].map(noteOf),
    warnings: [
      ...staying.flatMap((each) => attempt(each.index, () => checkImageFolders(planning, each))),
      ...describeNamesakes(planning, staying),
    ],
  };
}

/**
 * A service may come from a VM or a job that the apply leaves alone: a skipped one, or a job that a rollback keeps because
 * it has run. A group of a Compose file has no volumes.
 */
function findBystanders(view: StoreView, involved: readonly ObjectName[]): readonly ObjectName[] {
  const paths = new Set(involved.map(pathOf));
  const hasData = ({ volumes = [] }: { readonly volumes?: readonly string[] } = {}): boolean => volumes.length > 0;
  return [...new Set(involved.map(({ project }) => project))]
    .flatMap((project) => [
      ...view
        .vmsByName(project)
        .filter(({ intent }) => intent.spec.labels[SERVICE_LABEL] === intent.name && hasData(intent.spec))
        .map(({ intent: { name } }) => ({ kind: "vm", project, name })),
      ...view
        .objects(jobKind, { project })
        .filter(({ metadata, spec }) => metadata.labels[SERVICE_LABEL] === metadata.name && hasData(spec.vm))
        .map((job) => nameOf(jobKind, job)),
    ])
    .filter((object) => !paths.has(pathOf(object)));
}

/** A search and replace in a Compose file renames a service together with its volume. */
function followRenames({ isInApply }: Planning, before: readonly Program[], planned: readonly Program[]) {
  const onlyIn = (some: readonly Program[], others: readonly Program[]) => {
    const ids = new Set(others.map(({ id }) => id));
    const own = some.filter(({ id, isOfCompose, object }) => isOfCompose && !ids.has(id) && isInApply(object));
    return Map.groupBy(own, ({ object, image }) => `${object.project} ${image.endsWith("-build") ? "build" : image}`);
  };
  const departing = onlyIn(before, planned);
  const successors = new Map<Program, Program>();
  for (const [image, [arriving, rival]] of onlyIn(planned, before)) {
    const [former, other] = departing.get(image) ?? [];
    if (arriving && former && !rival && !other) successors.set(arriving, { ...arriving, id: former.id });
  }
  return { programs: planned.map((each) => successors.get(each) ?? each), renamed: new Set(successors.values()) };
}

function byHost(changes: readonly Change[]): ReadonlyMap<string, readonly Change[]> {
  return Map.groupBy(changes, ({ after }) => after.host);
}

function findObject(view: StoreView, { kind: kindName, project, name }: ObjectName): ObjectOf | undefined {
  const kind = kindNamed(kindName);
  return kind?.vm && view.object(kind, project, name);
}

function programsNow(view: StoreView, object: ObjectName): readonly Program[] {
  const intent = object.kind === "vm" ? view.findVm(object.name, object.project)?.intent : undefined;
  if (intent !== undefined) {
    // An apply has stopped it, and may have taken some of its volumes for a moment. No program has seen that state.
    const { spec } =
      (intent.release?.state === "waiting" ? intent.release.earlier : undefined) ?? wantedSettings(intent);
    return isBeingDeleted(intent) ? [] : programsOf(object, spec, spec.labels, intent.appliedFrom);
  }
  const found = findObject(view, object);
  if (found === undefined) return [];
  // After a failed release, the members have other settings than the group.
  const vm = (isMessage(found, GroupSchema) ? targetOf(found)?.vm : undefined) ?? vmOf(found.spec);
  return programsOf(object, readGivenVm(vm), found.metadata.labels, found.metadata.appliedFrom);
}

function programsPlanned({ planned, targets, appliedFrom }: Planning, transition: Transition): readonly Program[] {
  const { settings } = transition;
  const stackId = targets.get(pathOf(transition))?.earlier?.appliedFrom ?? appliedFrom;
  if (settings !== undefined) return programsOf(transition, settings, settings.labels, stackId);
  const found = findObject(planned, transition);
  return found ? programsOf(transition, readGivenVm(vmOf(found.spec)), found.metadata.labels, stackId) : [];
}

/** A group whose release has failed has returned by itself, before the apply goes back. */
function findReturnedGroups(view: StoreView, staying: readonly Transition[], after: readonly Program[]) {
  const declared = staying.flatMap((object) => {
    const found = findObject(view, object);
    if (!isMessage(found, GroupSchema)) return [];
    return programsOf(object, readGivenVm(found.spec.vm), found.metadata.labels, found.metadata.appliedFrom);
  });
  return compareData(declared, after);
}

/**
 * A service of Compose is the same program, whether its VM is named after it or after a neighbour. The names say which
 * service it is. Unlike the record of the stack, they are also right for what an undo brings back.
 */
function programsOf(
  { kind, project, name }: ObjectName,
  settings: GivenVm,
  labels: Readonly<Record<string, string>>,
  stackId = "",
): readonly Program[] {
  const object = { kind, project, name };
  const prefix = `${nameInStackId(stackId)}-`;
  const isOfCompose = labels[SERVICE_LABEL] !== undefined && name.startsWith(prefix);
  return Array.from(mountsOfPrograms(settings), ([program, mounts]) => {
    const isMain = program === MAIN_PROGRAM;
    const image = settings.programs?.find((each) => each.name === program)?.image || (settings.image ?? "");
    const common = { object, host: pathOf(object), mounts, isOfCompose, image };
    if (!isOfCompose) {
      const title = `${isMain ? "" : `program ${program} of `}${titleOfObject(object)}`;
      return { ...common, id: `${project}/${name}/${program}`, title };
    }
    // The name of a program begins with a letter, and is never "main".
    const service = isMain ? name.slice(prefix.length) : program.replace(/^app-(?=\d|main$)/, "");
    return { ...common, id: `${project}/${prefix}${service}/${MAIN_PROGRAM}`, title: `service ${service}` };
  });
}

function ownerOfData({ before: { object }, had }: Change): ObjectName {
  return had.kind === "volume" ? { kind: volumeKind.name, project: object.project, name: had.name } : object;
}

function isEmptyVolume(view: StoreView, { kind, project, name }: ObjectName): boolean {
  const volume = kind === volumeKind.name ? view.object(volumeKind, project, name) : undefined;
  return volume !== undefined && !dataOf(volume).hasData;
}

function splitsData(view: StoreView, change: Change): boolean {
  const { had, gets } = change;
  return gets !== undefined && !isSameStorage(had, gets) && !isEmptyVolume(view, ownerOfData(change));
}

/** If only one of two objects went back between which a service moves, that service would run twice or not at all. */
function hostsTiedTo(host: string, programs: readonly Program[]): ReadonlySet<string> {
  const [hostsById, idsByHost] = [new Map<string, Set<string>>(), new Map<string, Set<string>>()];
  for (const program of programs) {
    addIn(hostsById, program.id, program.host);
    addIn(idsByHost, program.host, program.id);
  }
  const tied = new Set([host]);
  for (const each of tied)
    for (const id of idsByHost.get(each) ?? []) for (const other of hostsById.get(id) ?? []) tied.add(other);
  return tied;
}

function describePlace({ kind, name, folder }: DataPlace): string {
  return `${folder === "" ? "" : `the folder ${folder} of `}${kind} ${name}`;
}

function describeChange({ after, path, had, gets }: Change, [finds, lacks]: readonly [string, string]): string {
  const where = path === undefined ? "" : ` at ${path}`;
  if (gets === undefined) return `${after.title} ${lacks} ${describePlace(had)}${where}`;
  return `${after.title} ${finds} ${describePlace(gets)} in place of ${describePlace(had)}${where}`;
}

function noteOf(change: Change): string {
  return describeChange(change, ["gets", "no longer has"]);
}

/** @throws BlixardError DISK_WOULD_BE_LOST */
function refuse(changes: readonly Change[], isRollback: boolean): never {
  const sentences = changes.map((change) => describeChange(change, ["would get", "would no longer have"]));
  const names = [...new Set(changes.map((change) => ownerOfData(change).name))];
  const options = names.map((name) => `--leave-data ${name}`).join(" ");
  const replaced = changes.find(({ after, had, gets }) => after.isOfCompose && gets && !isSameStorage(had, gets));
  const naming = replaced === undefined ? "" : ` A volume with \`name: ${replaced.had.name}\` has that data.`;
  throw new BlixardError("DISK_WOULD_BE_LOST", listFirst(sentences, NAMED_CHANGES), {
    field: "spec.volumes",
    hint: isRollback
      ? `To go back all the same, run \`blixard undo ${options}\`.`
      : `To keep the data, mount it as before.${naming} To accept the change, add ${options}, which deletes nothing.`,
  });
}

function withChanges(transition: Transition, changes: readonly Change[]): Transition {
  const { step } = transition;
  if (step === undefined || changes.length === 0) return transition;
  const leftData = [...new Set(changes.map((change) => ownerOfData(change).name))];
  const notes = [...step.change.notes, ...changes.map(noteOf)];
  return { ...transition, step: { ...step, change: { ...step.change, leftData, swapsVolume: true, notes } } };
}

function checkImageFolders({ view, planned, targets }: Planning, object: Transition): readonly string[] {
  const after = findObject(planned, object);
  if (after === undefined || targets.get(pathOf(object))?.earlier !== undefined) return [];
  return checkFoldersOfGroup(view, findObject(view, object), after);
}

/** The user has deleted that volume, perhaps to begin again. So an empty one is no mistake for certain. */
function describeNamesakes({ view, planned }: Planning, staying: readonly Transition[]): readonly string[] {
  const created = staying.filter(({ kind, step }) => kind === volumeKind.name && step?.change.action === "create");
  return [...Map.groupBy(created, ({ project }) => project)].flatMap(([project, volumes]) => {
    const deleted = trashOf(view, project)
      .flatMap((entry) => (entry.kind === "volume" && entry.item.state === "deleted" ? [entry] : []))
      .toSorted((left, right) => Number((left.item.time?.seconds ?? 0n) - (right.item.time?.seconds ?? 0n)));
    return volumes.flatMap(({ name }) => {
      const key = keyOfVolume({ name, labels: planned.object(volumeKind, project, name)?.metadata.labels ?? {} });
      const { item } =
        deleted.findLast(
          (each) => keyOfVolume({ name: each.item.name, labels: each.volume.metadata.labels }) === key,
        ) ?? {};
      if (item === undefined) return [];
      const until = item.purgeTime === undefined ? "" : ` until ${minuteText(item.purgeTime)}`;
      const command = `\`blixard trash restore ${item.id} --as NAME\``;
      const sentence = `Volume ${name} is new. The data of the earlier ${item.name} is in the trash${until}, and ${command} brings it back.`;
      return withCommandsIn(project, sentence);
    });
  });
}
