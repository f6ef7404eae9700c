/**
 * Plans an apply for images and templates. An image can get a new version, but a template cannot change.
 *
 * The caller imports a version before the apply is stored, and the import gives it the name. So the image itself remembers
 * the version that it has replaced, until the apply has that among its earlier settings.
 */
import { BlixardError } from "#base/errors.ts";
import { linksOfVm } from "#kinds/declared/vm-links.ts";
import type { ObjectName } from "#kinds/kind.ts";
import { type ImageSource, parseImageSource } from "#model/image/image-source.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { templateFields } from "#model/image/template.ts";
import { fitToImage, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { invalid } from "#model/names.ts";
import { imageNotFound, templateNotFound } from "#model/not-found.ts";
import { qualifiedName } from "#model/project.ts";
import { requestFieldName, vmFields } from "#model/vm/vm-fields.ts";
import { differingFields } from "#model/vm/vm-update.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { unlessThrown } from "#base/errors.ts";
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

type ImportedVersion = ImageManifest & { readonly replacedDigest: string };

/** The size of a missing image is unknown, so only its import checks the quota for disk space. */
export function planImageOrTemplate(planning: Planning, target: DeclaredObject): Transition {
  const step = target.kind === "image" ? planImage(planning, target) : planTemplate(planning, target);
  const growth = new Map(step && planning.pools.ofRecord(target.project, noUsage));
  return { ...target, step, held: [], wanted: [], growth, giveWay: () => undefined };
}

function planImage({ view }: Planning, target: DeclaredObject): Step | undefined {
  const wanted = sourceOf(target);
  const image = lookUpImage(view, target)?.value;
  if (image === undefined) return importStepFor("create", target, []);
  if (image.guest !== undefined) throw cannotChange(target, "name", "it is a template");
  const earlier = target.earlier?.version?.imageDigest;
  if (earlier !== undefined) return earlier === image.digest ? undefined : stepBack(image, earlier);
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

/** Returns those of the images that were imported for an apply which has not begun. */
export function findImported(view: StoreView, objects: readonly ObjectName[]): readonly ImportedVersion[] {
  return objects
    .flatMap((object) => (object.kind === "image" ? (view.images.get(qualifiedName(object))?.value ?? []) : []))
    .filter((image): image is ImportedVersion => image.replacedDigest !== undefined);
}

/** It has the operation ID of its request afterwards, so the way back sees whether somebody else has changed it since. */
export function stepToVersion({ project, name, digest: from }: ImageManifest, to: string, notes: string[] = []): Step {
  const write: StepCall = ({ images }, { stepId = "" }, signal) =>
    images.chooseVersion({ project, name, from, to, operationId: stepId }, { signal });
  return stepFor("update", { kind: "image", project, name }, write, { notes });
}

export function stepBack(image: ImageManifest, digest: string): Step {
  return stepToVersion(image, digest, ["its name stands for the earlier version again"]);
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
