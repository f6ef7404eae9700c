/**
 * A rollback is an apply too: it declares what each object was before its first change. So it has the same planner, with
 * its handovers, rights and quotas. This file makes these declarations, and decides what does not go back. Pure.
 */
import { create, isMessage, type MessageInitShape } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  ApplyHeaderSchema,
  type Declaration,
  DeclarationSchema,
  type PlannedChange,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { GroupSchema, GroupVersionSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { JobSchema } from "#gen/api/blixard/v1/job_pb.ts";
import {
  type ApplyItemRecord,
  ApplyItemRecordSchema,
  type EarlierRecord,
  type EarlierRecordSchema,
} from "#gen/store/blixard/store/v1/apply_pb.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { hasDeclaredCount, scalesItself } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, goodOf } from "#kinds/declared/group/versions.ts";
import { settingsOf } from "#kinds/declared/job/job.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { secretKind, versionOf } from "#kinds/declared/secret/secret.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { type Kind, type ObjectName, type ObjectOf, pathOf } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { withReferences } from "#kinds/secret-references.ts";
import { readField } from "#kinds/spec.ts";
import { allImagesOfPinned, vmOf } from "#kinds/vm-settings.ts";
import { writerOf } from "#model/applied.ts";
import { allServersHave } from "#model/cluster/rolling-upgrade.ts";
import { archiveOfVolume } from "#model/image/file-archives.ts";
import { imageOfVm, versionKey } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { VmIntent, VmSpec } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { declareObject } from "../plan-objects.ts";
import type { Authorship } from "./authorship.ts";
import { findOtherWriter, lastWriterOf, type Stored } from "./last-writer.ts";
import { listFirst } from "#model/names.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { fixedAddressOf, fixedPortsOf } from "#model/vm/vm-network.ts";
import { type Consent, type ConsentFields, consentOf, NO_CONSENT } from "../consent.ts";
import { disksWithData } from "../image-data.ts";
import { hasSameContent } from "#base/same-content.ts";

export type EarlierItem = ApplyItemRecord & { readonly earlier: EarlierRecord & { readonly object: ObjectName } };

/** A new one stays, because it has data, or may be what opens or protects data. */
const KEPT_KINDS = new Set(
  [projectKind, secretKind, volumeKind, backupTargetKind, backupPolicyKind].map(({ name }) => name),
);

const NAMED_OBJECTS = 10;

export function isImage({ kind }: Pick<ObjectName, "kind">): boolean {
  return kind === "image" || kind === "template";
}

export function isEarlier(item: ApplyItemRecord): item is EarlierItem {
  return item.earlier?.object !== undefined;
}

/** The keys are the paths of the objects. A later item replaces an earlier one. */
export function byObject(items: readonly ApplyItemRecord[]): Map<string, EarlierItem> {
  return new Map(items.filter(isEarlier).map((item) => [pathOf(item.earlier.object), item]));
}

/**
 * Describes the object as it is now, just before this change. Returns undefined if that adds nothing to the known item.
 * @param known an earlier change has stored this, so only a deletion matters
 */
export function captureEarlier(
  view: StoreView,
  change: PlannedChange,
  known: EarlierItem | undefined,
): EarlierItem | undefined {
  if (isImage(change)) return known ? undefined : captureImage(view, change);
  const isDeleted = change.action === "delete";
  if (known !== undefined && (!isDeleted || known.declaration === undefined)) return undefined;
  const found = findStored(view, change);
  const captured = found && ("intent" in found ? captureVm(view, found.intent) : captureObject(found));
  const { id = "", ...rest } = captured ?? {};
  const fate = { isDeleted, hasLostData: isDeleted && change.lostDisks.length > 0 };
  if (known === undefined) {
    const writer = found ? lastWriterOf(found) : writerOf(undefined);
    const lastWriter = { ...writer, restoredApplyIds: [...writer.restoredApplyIds] };
    const isRecorded = allServersHave(view.nodes(), "recordedApplies");
    return itemOf({ ...change, id }, { ...rest, ...fate, ...(isRecorded && { lastWriter }) });
  }
  // A prune tries again while the object is in use.
  if (known.earlier.isDeleted && known.earlier.hasLostData === fate.hasLostData) return undefined;
  return { ...known, earlier: { ...known.earlier, ...fate, object: { ...known.earlier.object, id } } };
}

/** A new image stays, so that the next attempt need not send it again. */
function captureImage(view: StoreView, change: PlannedChange): EarlierItem | undefined {
  const { action, kind, project, name } = change;
  const image = action === "create" ? undefined : view.images.get(qualifiedName(change))?.value;
  if (image === undefined) return undefined;
  const content = { case: kind === "image" ? "image" : "template", value: {} } as const;
  const declaration = create(DeclarationSchema, { name, project, content });
  const version = { imageDigest: image.replacedDigest ?? image.digest };
  return itemOf({ ...change, id: "" }, { declaration, version, isDeleted: action === "delete" });
}

type Captured = Omit<MessageInitShape<typeof EarlierRecordSchema>, "$typeName"> & {
  readonly declaration?: Declaration;
};

function itemOf(
  { kind, project, name, id }: ObjectName & { readonly id: string },
  { declaration, ...earlier }: Captured,
): EarlierItem {
  const object = { kind, project, name, id };
  return create(ApplyItemRecordSchema, { declaration, earlier: { ...earlier, object } }) as EarlierItem;
}

export function findStored(view: StoreView, { kind: kindName, project, name }: ObjectName): Stored | undefined {
  const kind = kindNamed(kindName);
  const object = kind && view.object(kind, project, name);
  if (kind !== undefined) return object && { kind, object };
  const intent = kindName === "vm" ? view.findVm(name, project)?.intent : undefined;
  return intent === undefined || isBeingDeleted(intent) ? undefined : { intent };
}

/** Pending settings have never served, so a VM returns to those that it runs. */
function captureVm(view: StoreView, intent: VmIntent) {
  const { id, generation, updateCount = 0, appliedFrom = "", valueSources, release } = intent;
  const running = (release?.state === "proving" ? release.earlier : undefined) ?? intent;
  const { imageDigest, isImageShared } = running;
  return {
    ...{ id, generation, updateCount, appliedFrom },
    valueSources: valueSources && {
      ...valueSources,
      plainVariables: [...valueSources.plainVariables],
      hiddenTexts: [...valueSources.hiddenTexts],
    },
    version: { vm: vmSpecToMessage(running.spec), imageDigest, isImageShared },
    declaration: declareVm(view, { ...intent, ...running }, intent.desiredState === "stopped"),
  };
}

function declareVm(view: StoreView, intent: VmIntent, stopped: boolean): Declaration {
  const { name, project, spec, isNodeLossDefault } = intent;
  const template = view.images.get(imageOfVm(intent))?.value.guest === undefined ? "" : spec.image;
  const { image, onNodeLoss, ...rest } = spec;
  const given = { ...rest, ...(template === "" && { image }), ...(!isNodeLossDefault && { onNodeLoss }) };
  const value = { spec: vmSpecToMessage(given), template, stopped };
  return create(DeclarationSchema, { name, project, content: { case: "vm", value } });
}

function captureObject({ kind, object }: Extract<Stored, { kind: Kind }>) {
  const { id, generation, appliedFrom, valueSources } = object.metadata;
  const written = withReferences(kind, object);
  const group = isMessage(object, GroupSchema) ? object : undefined;
  const isCountDeclared = group !== undefined && hasDeclaredCount(group);
  // The spec may lack a count that the load has set.
  const count = group && !isCountDeclared && !scalesItself(group.spec) ? assignedOf(group).count : undefined;
  const declaration = declareObject(
    kind,
    object,
    (field) => readField(written, field) ?? (field.name === "count" ? count : undefined),
    vmOf(object.spec),
  );
  return { id, generation, appliedFrom, valueSources, isCountDeclared, declaration, version: versionThatRuns(object) };
}

function versionThatRuns(object: ObjectOf) {
  if (isMessage(object, secretKind.schema)) return create(GroupVersionSchema, { number: versionOf(object) });
  const group = isMessage(object, GroupSchema) ? (goodOf(object) ?? assignedOf(object).versions[0]) : undefined;
  const pinned = isMessage(object, JobSchema) ? settingsOf(object) : group;
  if (pinned === undefined) return undefined;
  const { vm, template, imageDigest, isImageShared } = pinned;
  return create(GroupVersionSchema, { number: group?.number ?? 0, vm, template, imageDigest, isImageShared });
}

/** Returns the keys of the images and archives that the object needs to return. */
export function imagesOfEarlier({ declaration, earlier }: EarlierItem): readonly string[] {
  const { object, version, isDeleted, hasLostData } = earlier;
  if (isImage(object)) return [versionKey(qualifiedName(object), version?.imageDigest ?? "")];
  const isEmptyVolume = object.kind === volumeKind.name && isDeleted && !hasLostData;
  const archive =
    isEmptyVolume && declaration?.content.case === "object" && declaration.content.value.spec?.["archive"];
  const images = version?.vm === undefined ? [] : allImagesOfPinned(object.project, version);
  const archives = typeof archive === "string" ? [archiveOfVolume(object.project, archive)] : [];
  return [...images, ...archives].map(({ name, digest }) => versionKey(name, digest));
}

export interface Rollback {
  readonly items: readonly EarlierItem[];
  /** These sentences name what stays. */
  readonly notes: readonly string[];
}

/** Leaves out data, and what others have changed since. */
export function planRollback(view: StoreView, all: readonly EarlierItem[], authorship: Authorship): Rollback {
  const notes: string[] = [];
  const kept: string[] = [];
  const items = all.flatMap((item) => {
    const { object, isDeleted } = item.earlier;
    if (isImage(object)) {
      const image = view.images.get(qualifiedName(object))?.value;
      if (image === undefined) return [];
      if (image.digest === item.earlier.version?.imageDigest) return isDeleted && image.isUnclaimed ? [item] : [];
      if (authorship.includes(image)) return [item];
      notes.push(`${titleOfObject(object)} stays as it is, because it has got another version since.`);
      return [];
    }
    const found = findStored(view, object);
    const isNew = item.declaration === undefined;
    // What somebody else has deleted stays deleted.
    if (found === undefined) return !isNew && isDeleted ? [item] : [];
    const other = findOtherWriter(found, item.earlier, authorship);
    if (other !== undefined)
      notes.push(`${titleOfObject(object)} stays as it is, because ${other} has changed it since.`);
    if (other !== undefined) return [];
    if (!isNew && object.kind === volumeKind.name && "object" in found) {
      const labelled = withSpecKept(item, found);
      if (!hasSameContent(labelled.declaration?.content, item.declaration?.content)) kept.push(titleOfObject(object));
      return [labelled];
    }
    const stays = isNew && (KEPT_KINDS.has(object.kind) || hasRunOnce(found));
    if (stays) kept.push(titleOfObject(object));
    return stays ? [] : [withCountKept(item, found, authorship)];
  });
  const ofKept = `These keep their changes, because data is never rolled back: ${listFirst(kept, NAMED_OBJECTS)}.`;
  return { items, notes: kept.length === 0 ? notes : [ofKept, ...notes] };
}

/** Only the labels of a volume go back. They say to which service it belongs. */
function withSpecKept(item: EarlierItem, { kind, object }: Extract<Stored, { kind: Kind }>): EarlierItem {
  const { content } = item.declaration ?? {};
  const metadata = { ...object.metadata, labels: content?.case === "object" ? content.value.labels : {} };
  return {
    ...item,
    declaration: declareObject(kind, { ...object, metadata }, (field) => readField(object.spec, field)),
  };
}

/** Somebody may have scaled the group since. A declaration without a count keeps the present one. */
function withCountKept(item: EarlierItem, found: Stored, authorship: Authorship): EarlierItem {
  const { declaration } = item;
  if (declaration?.content.case !== "object" || !("object" in found) || !isMessage(found.object, GroupSchema))
    return item;
  if (hasDeclaredCount(found.object) || authorship.includes(found.object.metadata.updated)) return item;
  const { count: _count, ...spec } = declaration.content.value.spec ?? {};
  const content = { case: "object", value: { ...declaration.content.value, spec } } as const;
  return { ...item, declaration: { ...declaration, content } };
}

/** Without its record, the next apply would run the job again. */
function hasRunOnce(found: Stored): boolean {
  if (!("object" in found) || !isMessage(found.object, JobSchema)) return false;
  return found.object.spec.schedule === "" && found.object.assigned?.runs.some(({ startTime }) => startTime) === true;
}

/** What the user has accepted for an apply does not hold for its way back. So only an undo has any consent. */
export function headerOfRollback(name: string, accepted: UndoConsent | undefined): ApplyHeader {
  const { deleteDisks, deleteData, swapVolumes, leaveData } = accepted ?? NO_CONSENT;
  const consent = {
    deleteDisks,
    deleteData,
    swapVolumes,
    leaveData,
    replaceRootDisk: accepted?.replaceRootDisk ?? false,
  };
  return create(ApplyHeaderSchema, { name, ...consent, restart: true });
}

type UndoConsent = ConsentFields & Pick<ApplyHeader, "replaceRootDisk">;

/**
 * Returns the part of a planner's input that leads back. `order` has the object of each position in its problems.
 * The `postponed` VMs return in a later plan, when the trash has given them back or their deletion has ended.
 */
export function declareRollback(
  view: StoreView,
  items: readonly EarlierItem[],
  { header, postponed }: { readonly header: ApplyHeader; readonly postponed: readonly EarlierItem[] },
) {
  const retired = retireNewVms(view, [...items, ...postponed], consentOf(header));
  const wanted = items.map((item) => retired.get(item) ?? withDisksKept(view, item));
  const declared = wanted.flatMap(({ declaration, earlier }) => (declaration ? { declaration, earlier } : []));
  const removed = wanted.filter(({ declaration }) => declaration === undefined).map(({ earlier }) => earlier.object);
  return {
    declarations: declared.map(({ declaration }) => declaration),
    earlier: declared.map(({ earlier }) => earlier),
    removed,
    retired: new Set(retired.keys().map(({ earlier }) => pathOf(earlier.object))),
    order: [...declared.map(({ earlier }) => earlier.object), ...removed],
  };
}

/** A new VM with data is only stopped, unless the user accepts the loss. It gives up what the others may need again. */
function retireNewVms(
  view: StoreView,
  items: readonly EarlierItem[],
  { mayDelete }: Consent,
): ReadonlyMap<EarlierItem, EarlierItem> {
  const returning = items.flatMap(({ earlier }) => earlier.version?.vm ?? []);
  const needed = new Set(returning.flatMap(({ volumes }) => volumes.map((text) => splitVolume(text).name)));
  const retired = new Map<EarlierItem, EarlierItem>();
  for (const item of items.filter(({ declaration }) => declaration === undefined)) {
    const { object } = item.earlier;
    const found = findStored(view, object);
    if (found === undefined || !("intent" in found)) continue;
    const { intent } = found;
    if (!intent.spec.protect && (mayDelete(object) || disksWithData(view, intent).length === 0)) continue;
    const { network, volumes, programs } = intent.spec;
    const hasClaims = fixedPortsOf(network).length > 0 || fixedAddressOf(network) !== undefined;
    const isFree = (text: string): boolean => !needed.has(splitVolume(text).name);
    const spec: VmSpec = {
      ...intent.spec,
      ...(hasClaims && returning.length > 0 && { readyPort: 0, network: { kind: "none" } }),
      volumes: volumes.filter(isFree),
      programs: programs.map((program) => ({ ...program, volumes: program.volumes.filter(isFree) })),
    };
    const { id, ...stopped } = captureVm(view, { ...intent, spec, release: undefined, desiredState: "stopped" });
    retired.set(item, itemOf({ ...object, id }, stopped));
  }
  return retired;
}

/** A VM keeps the disks that it has got. */
function withDisksKept(view: StoreView, item: EarlierItem): EarlierItem {
  const { declaration, earlier } = item;
  const found = findStored(view, earlier.object);
  if (declaration === undefined || found === undefined || !("intent" in found)) return item;
  const { intent } = found;
  const { content } = declaration;
  if (content.case !== "vm" || content.value.spec === undefined) return item;
  const { disks, diskSizeBytes } = vmSpecToMessage(intent.spec);
  const keepsRoot = intent.imageDigest === earlier.version?.imageDigest;
  const spec = { ...content.value.spec, disks, ...(keepsRoot && { diskSizeBytes }) };
  return { ...item, declaration: { ...declaration, content: { case: "vm", value: { ...content.value, spec } } } };
}
