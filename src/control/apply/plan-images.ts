/**
 * Plans an apply for images and templates. An image can get a new version, but a template cannot change.
 *
 * The client stages a new version, and the declaration names it by its digest. A step of the apply then gives it the
 * name, so a rollback takes the name back like any other change, and a refused apply has changed no name.
 */
import type { Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { linksOfVm } from "#kinds/declared/vm-links.ts";
import { type ObjectName, overrideView } from "#kinds/kind.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { type ImageSource, parseImageSource } from "#model/image/image-source.ts";
import { type ImageManifest, versionKey } from "#model/image/image.ts";
import { templateFields } from "#model/image/template.ts";
import { fitToImage, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { invalid } from "#model/names.ts";
import { imageNotFound, templateNotFound } from "#model/not-found.ts";
import { qualifiedName } from "#model/project.ts";
import { requestFieldName, vmFields } from "#model/vm/vm-fields.ts";
import { differingFields } from "#model/vm/vm-update.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import { lookUpImage } from "#store/cache/find.ts";
import type { VersionChoice } from "#store/repositories/image-repository.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmSpecInputFromMessage } from "#wire/vm-spec-codec.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { noUsage, usageOfVm } from "#model/quota.ts";
import { checkQuota } from "#store/cache/check-quota.ts";
import { checkUserData } from "../vm/user-data.ts";
import {
  importStepFor,
  type Planning,
  type Step,
  type StepCall,
  stepFor,
  type DeclaredObject,
  type Transition,
} from "./steps.ts";

/**
 * Returns the cluster as it is when the staged versions have their names. There, each of them has the digest of the present
 * version as `replacedDigest`.
 */
export function withStagedVersions(view: StoreView, declarations: readonly Declaration[], project = ""): StoreView {
  const changes = declarations.flatMap(({ name: own, project: given, importedDigest }) => {
    if (importedDigest === "") return [];
    const name = qualifiedName({ project: given || project, name: own });
    const [present, staged] = [view.images.get(name), view.earlierImages.get(versionKey(name, importedDigest))];
    return present !== undefined && staged?.value.isUnclaimed === true ? { name, present, staged } : [];
  });
  if (changes.length === 0) return view;
  const [images, earlierImages] = [new Map(view.images), new Map(view.earlierImages)];
  for (const { name, present, staged } of changes) {
    const { digest, appliedFrom } = present.value;
    images.set(name, { ...staged, value: { ...staged.value, appliedFrom, replacedDigest: digest } });
    earlierImages.delete(versionKey(name, staged.value.digest));
    earlierImages.set(versionKey(name, digest), present);
  }
  return overrideView(view, { images, earlierImages });
}

/** The size of a missing image is unknown, so only its import checks the quota for disk space. */
export function planImageOrTemplate(planning: Planning, target: DeclaredObject): Transition {
  const provided = target.kind === "image" ? planImport(planning, target) : planTemplate(planning, target);
  const growth = new Map(provided && planning.pools.ofRecord(target.project, noUsage));
  const step = provided ?? planName(planning, target);
  return { ...target, step, held: [], wanted: [], growth, giveWay: () => undefined };
}

function planImport({ view }: Planning, target: DeclaredObject): Step | undefined {
  const wanted = sourceOf(target);
  const image = lookUpImage(view, target)?.value;
  if (image === undefined) return importStepFor("create", target, []);
  if (image.guest !== undefined) throw cannotChange(target, "name", "it is a template");
  const [field, had] = (wanted && findDifference(wanted, image)) ?? [];
  if (field === undefined) return undefined;
  if (wanted?.disk === "" && wanted.kernel === "") {
    throw invalid(
      field,
      `its digest is ${had}`,
      "Give the image a source with the content that you want, or change the digest.",
    );
  }
  const note = field === "digest" ? "its source has new content" : `it was imported with ${had}`;
  return importStepFor("update", target, [], { notes: [`${note}, so this imports a new version`] });
}

/** The cluster has the content. Returns the step that lets the name stand for it, and that keeps it from being deleted. */
function planName({ view, pools, appliedFrom }: Planning, target: DeclaredObject): Step | undefined {
  const image = view.images.get(qualifiedName(target))?.value;
  if (image === undefined) return undefined;
  const { digest, replacedDigest, isUnclaimed = false } = image;
  const earlier = target.earlier?.version?.imageDigest;
  if (earlier !== undefined && earlier !== digest) return stepBack(image, earlier);
  if (replacedDigest !== undefined) {
    // A version that was not staged has the name already. The step only makes it a change of this apply.
    const from = isUnclaimed ? replacedDigest : forOlderPeers("recordedApplies", digest);
    return stepToVersion("update", target, { from, to: digest }, ["its name stands for the new version"]);
  }
  if (!isUnclaimed) return undefined;
  // The import could not check the quota of a project that did not exist.
  const isEarly = view.object(projectKind, target.project, target.project) === undefined;
  const [full] = pools.ofRecord(target.project, noUsage).find(([pool]) => isEarly && pool.free < 0) ?? [];
  if (full !== undefined) throw full.refuse(target, 0);
  return stepToVersion("create", target, { from: digest, to: digest, ...(appliedFrom !== "" && { appliedFrom }) });
}

/** The image has the operation ID of the step afterwards, so a rollback sees whether somebody else has changed it since. */
function stepToVersion(
  action: "create" | "update",
  subject: ObjectName,
  choice: Pick<VersionChoice, "from" | "to" | "appliedFrom">,
  notes: string[] = [],
): Step {
  const { project, name } = subject;
  const write: StepCall = ({ images }, { stepId = "" }, signal) =>
    images.chooseVersion({ project, name, ...choice, operationId: stepId }, { signal });
  return stepFor(action, subject, write, { notes, isImported: true });
}

function stepBack({ project, name, digest: from }: ImageManifest, to: string): Step {
  const notes = ["its name stands for the earlier version again"];
  return stepToVersion("update", { kind: "image", project, name }, { from, to }, notes);
}

/** See `ApplyHeader.withdraw`. */
export function planWithdrawal(view: StoreView, objects: readonly ObjectName[]): readonly Step[] {
  return objects.flatMap((object) => {
    const image = object.kind === "image" ? view.images.get(qualifiedName(object))?.value : undefined;
    return image?.replacedDigest === undefined ? [] : stepBack(image, image.replacedDigest);
  });
}

/** @throws BlixardError INVALID_ARGUMENT */
function sourceOf({ declaration: { content } }: DeclaredObject): ImageSource | undefined {
  return parseImageSource(content.case === "image" ? content.value : undefined, "spec");
}

/** Returns whether the caller has to import or save it first, because it is missing or has another source. */
export function mustBeProvided(view: StoreView, target: DeclaredObject): boolean {
  const image = lookUpImage(view, target)?.value;
  if (image === undefined) return true;
  const wanted = image.guest === undefined ? unlessThrown(() => sourceOf(target)) : undefined;
  return wanted !== undefined && findDifference(wanted, image) !== undefined;
}

/** Returns the field, and the value with which the image was imported. */
function findDifference(wanted: ImageSource, { source, digest }: ImageManifest): readonly [string, string] | undefined {
  const known = source?.digest ?? digest;
  if (wanted.digest !== "" && wanted.digest !== known) return ["digest", known];
  if (source === undefined || (wanted.disk === "" && wanted.kernel === "")) return undefined;
  // With the same digest, the place does not matter. Another checkout has its files in another folder.
  const files = wanted.digest === "" ? (["disk", "kernel", "initrd"] as const) : [];
  const placeOf = (file: string): string => (file.includes("://") ? file : file.slice(file.lastIndexOf("/") + 1));
  const field =
    files.find((name) => placeOf(wanted[name]) !== placeOf(source[name])) ??
    (["commandLine", "firmware", "guestAgent"] as const).find((name) => wanted[name] !== source[name]);
  return field && [field, field === "commandLine" ? "other kernel arguments" : JSON.stringify(source[field])];
}

function planTemplate(planning: Planning, target: DeclaredObject): Step | undefined {
  const { content } = target.declaration;
  const spec = vmSpecInputFromMessage(content.case === "template" ? content.value.spec : undefined);
  const existing = lookUpImage(planning.view, target)?.value;
  if (!spec.image) {
    if (existing?.guest === undefined) throw templateNotFound(target.name, "name", existing !== undefined);
    return undefined;
  }
  const values = parseNewVmSpec({ spec }, undefined);
  if (existing === undefined) {
    const image = findUsedImage(planning, target, values.image, "spec.image");
    const usage = usageOfVm(fitToImage(values, image));
    checkUserData(values.userData);
    requireHostAccess(planning, values);
    // A VM with these settings boots for it.
    const { uses } = linksOfVm({ project: target.project, spec: values });
    planning.use(target, ...uses);
    const { project, name } = target;
    const quotas = planning.planned.object(projectKind, project, project)?.spec;
    if (quotas !== undefined)
      checkQuota(planning.view, { project, title: `the VM of template ${name}`, usage }, quotas);
    return importStepFor("create", target, uses);
  }
  if (existing.guest?.fromImage !== true) {
    throw cannotChange(target, "name", existing.guest ? "it was saved from a running VM" : "it is an image");
  }
  const field = differingFields(existing.guest.spec, values).find((name) => templateFields.includes(name));
  const base = { project: target.project, name: values.image };
  if (
    field === undefined &&
    lookUpImage(planning.view, base) &&
    planning.planned.isImageExpected?.(base.project, base.name)
  ) {
    throw cannotChange(target, "spec.image", `it has the files of image ${base.name}, which gets a new version`);
  }
  if (field === undefined) return undefined;
  throw cannotChange(target, `spec.${requestFieldName(field)}`, `it has another value of "${vmFields[field].title}"`);
}

/**
 * The image or template that a declaration names. Undefined: the caller has to provide it first.
 * @throws BlixardError IMAGE_NOT_FOUND, TEMPLATE_NOT_FOUND
 */
export function findUsedImage(
  planning: Planning,
  target: DeclaredObject,
  name: string,
  field: string,
): ImageManifest | undefined {
  const { project } = target;
  const used = ["image", "template"].map((kind) => ({ kind, project, name, field }));
  planning.use(target, ...used);
  if (planning.planned.isImageExpected?.(project, name) === true) return undefined;
  const image = lookUpImage(planning.view, { project, name })?.value;
  if (image !== undefined) return image;
  const { code, message } = field === "template" ? templateNotFound(name, field) : imageNotFound(name, field);
  throw new BlixardError(code, message, {
    field,
    hint: `Declare it in the same project, with [[${field === "template" ? field : "image"}]].`,
  });
}

function cannotChange({ kind, name }: DeclaredObject, field: string, reason: string): BlixardError {
  return new BlixardError("IMAGE_NAME_TAKEN", `${name} exists and cannot change: ${reason}`, {
    field,
    hint: `Give the new ${kind} another name, for example with its version.`,
  });
}
