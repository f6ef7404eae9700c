/**
 * Turns the spec of a request into the settings of a VM. Pure.
 *
 *   request ──parseNewVmSpec──► values, each valid by itself ──fitToImage──► settings that fit each other and the image
 *
 * The second step runs with the image that the transaction is conditional on, so it may be repeated.
 */
import { approximateSize } from "#base/quantity.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { invalid, parseImageName } from "../names.ts";
import { templateNotFound } from "../not-found.ts";
import { SHARED } from "../project.ts";
import { checkSecretReferences } from "../secret/vm-secrets.ts";
import type { RootImage, VmIntent, VmSettings } from "../vm/vm.ts";
import type { VmSpecValues } from "../vm/vm-fields.ts";
import {
  completeVmSpec,
  parseVmSpecValues,
  refuseHoldWithCopies,
  refuseRestartWithVolumes,
  type VmSpecInput,
} from "../vm/vm-spec.ts";
import { checkVariables } from "../vm/vm-update.ts";
import { requireMountableSize } from "../vm/vm-disk.ts";
import { hasMountOptions } from "../vm/vm-programs.ts";
import { declaresVolumes } from "./container-traits.ts";
import { usesNodeKernel } from "./guest-runtime.ts";
import { type ImageManifest, isContainerImage, minimumMemoryBytesOf, supportsPrograms } from "./image.ts";
import { checkFitsTemplate, fillFromTemplate } from "./template.ts";
import { applyIdOf } from "../applied.ts";

export interface NewVmSpecInput {
  readonly spec: VmSpecInput;
  /** Name of a template, instead of an image. */
  readonly template?: string | undefined;
}

export interface RestoredRoot {
  /** The VM gets a root disk that exists already, and that lies on another image than its own. */
  readonly root?: { readonly image: RootImage; readonly diskBytes: number } | undefined;
}

export interface NewVm
  extends RestoredRoot, Pick<VmIntent, "appliedFrom" | "valueSources" | "restoreJobId" | "secretVersions" | "owner"> {
  readonly project: string;
  readonly name: string;
  readonly spec: VmSpecValues;
  readonly desiredState: "running" | "stopped";
  readonly operationId: string;
  readonly timeMs: number;
  /** Context of the request's span: the origin of this VM. */
  readonly trace: TraceContext | undefined;
  /** Names the caller as the audit log does. */
  readonly caller: string;
}

/** A template is an image with a saved guest. @throws BlixardError INVALID_ARGUMENT */
export function imageNameOf({ spec, template = "" }: NewVmSpecInput): string {
  if (template === "") return parseImageName(spec.image, "spec.image");
  if ((spec.image ?? "") === "") return parseImageName(template, "template");
  throw invalid("spec.image", "the VM has both an image and a template", "Leave out the image.");
}

/**
 * Adds what the template decides. A missing image or template is only refused with the write, because a repeated request
 * gets its first response.
 * @throws BlixardError INVALID_ARGUMENT, TEMPLATE_NOT_FOUND
 */
export function parseNewVmSpec(
  { spec, template = "" }: NewVmSpecInput,
  image: ImageManifest | undefined,
): VmSpecValues {
  const named = template === "" ? spec : { ...spec, image: template };
  const guest = image?.guest;
  if (image !== undefined && guest === undefined && template !== "") throw templateNotFound(template, "template", true);
  const values = parseVmSpecValues(guest === undefined ? named : fillFromTemplate(named, guest));
  refuseHoldWithCopies(spec, values.diskCopies);
  refuseRestartWithVolumes(values);
  checkVariables(values.environment);
  checkSecretReferences(values);
  return values;
}

/** Applies the rules between the settings and the image. @throws BlixardError INVALID_ARGUMENT */
export function fitToImage(values: VmSpecValues, image: ImageManifest | undefined): VmSettings {
  const imageDiskBytes = image === undefined ? 0 : rootDiskBytesOf(values, image);
  const imageHasKernel =
    image === undefined || isContainerImage(image) || image.files.some(({ role }) => role === "kernel");
  // A missing image must be reported as that, not as a VM without a disk to copy.
  const needsRoot = values.diskCopies > 1 && values.disks.length === 0;
  const spec = completeVmSpec(values, {
    imageHasDisk: image === undefined ? needsRoot : imageDiskBytes > 0,
    imageHasKernel,
    isContainerImage: image === undefined || isContainerImage(image),
    supportsPrograms: image === undefined || supportsPrograms(image),
    minimumMemoryBytes: image === undefined ? 0 : minimumMemoryBytesOf(image),
  });
  for (const disk of spec.disks) requireMountableSize("disk", disk);
  if (image !== undefined && !usesNodeKernel(image) && hasMountOptions(spec)) {
    const message = `image "${spec.image}" has a kernel of its own, so its guest only mounts whole volumes, once and writable`;
    throw invalid("spec.volumes", message, "Import the image without a kernel.");
  }
  return {
    spec,
    imageDigest: image?.digest ?? "",
    isImageShared: image?.project === SHARED,
    imageDiskBytes,
    ...(image !== undefined && declaresVolumes(image) && { hasImageVolumes: true }),
    isNodeLossDefault: values.onNodeLoss === undefined,
  };
}

/** @throws BlixardError INVALID_ARGUMENT if the settings do not fit the image */
export function newIntent(id: string, request: NewVm, image: ImageManifest | undefined): VmIntent {
  const { project, name, desiredState, operationId, timeMs, trace, caller } = request;
  if (image !== undefined) checkFitsTemplate(request.spec, image);
  // An apply succeeds only if what it has started works.
  const mustProve = applyIdOf(operationId) !== undefined && desiredState === "running";
  return {
    id,
    project,
    name,
    ...fitToImage(request.spec, image),
    ...(request.root && {
      rootImage: request.root.image,
      imageDiskBytes: Math.max(request.root.diskBytes, request.spec.diskSizeBytes),
    }),
    desiredState,
    generation: 1,
    restartGeneration: 0,
    force: false,
    createTimeMs: timeMs,
    origin: trace,
    operations: [{ operationId, kind: "create", trace, timeMs, caller }],
    createOperationId: operationId,
    ...(request.secretVersions && { secretVersions: request.secretVersions }),
    ...(request.appliedFrom && { appliedFrom: request.appliedFrom }),
    ...(mustProve && { release: { state: "proving", timeMs, reason: "", ignoredServiceIds: [] } }),
    ...(request.valueSources && { valueSources: request.valueSources }),
    ...(request.restoreJobId && { restoreJobId: request.restoreJobId }),
    ...(request.owner && { owner: request.owner }),
  };
}

/**
 * Size of a VM's copy of the image's disk. 0 if the image has none.
 * @throws BlixardError INVALID_ARGUMENT if the requested size is not possible
 */
function rootDiskBytesOf(
  { diskSizeBytes }: Pick<VmSpecValues, "diskSizeBytes">,
  image: Pick<ImageManifest, "name" | "files">,
): number {
  const imageBytes = diskBytesOfImage(image);
  if (diskSizeBytes === 0 || diskSizeBytes === imageBytes) return imageBytes;
  const field = "spec.diskSizeBytes";
  if (imageBytes === 0) {
    throw invalid(field, `image ${image.name} has no disk`, "Leave the size out, or give the VM a disk of its own.");
  }
  if (diskSizeBytes > imageBytes) return diskSizeBytes;
  throw invalid(
    field,
    `${approximateSize(diskSizeBytes)} is smaller than the disk of image ${image.name}, and disks cannot shrink`,
    `Use at least ${approximateSize(imageBytes)}, or leave the size out.`,
  );
}

export function diskBytesOfImage({ files }: Pick<ImageManifest, "files">): number {
  return files.find((file) => file.role === "disk")?.virtualSizeBytes ?? 0;
}
