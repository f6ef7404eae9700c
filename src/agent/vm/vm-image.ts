/** Provides the files of a VM's image. It remembers the manifest, so a restart works without the control plane. */
import { vmImage } from "#gen/telemetry/spans.ts";
import { BlixardError, isPassing, toBlixardError } from "#base/errors.ts";
import { retryWhile } from "#base/waiting.ts";
import { mayDeclareVolumes } from "#model/image/container-traits.ts";
import {
  furtherImagesOf,
  type ImageManifest,
  imageOfVm,
  type MaterializedImage,
  type NamedVersion,
  rootVersionOf,
  titleOfImage,
} from "#model/image/image.ts";
import type { VmAssignment, VmDescription } from "#model/vm/vm.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import type { StepTrace } from "./vm-operation.ts";

export interface VmImage {
  /** Returns the image below the root disk, with those of the programs. @throws BlixardError IMAGE_NOT_FOUND, IMAGE_CORRUPT, DISK_FULL; the reason of `signal` */
  materialize(assignment: VmAssignment, trace: StepTrace, signal: AbortSignal): Promise<MaterializedImage>;
  /** See `LaunchRequest.findFormerImage`. @throws as `materialize` */
  findFormer(former: VmDescription, signal: AbortSignal): Promise<MaterializedImage | undefined>;
}

const RESOLVE_RETRY = { initialMs: 100, maximumMs: 2_000 };

export function createVmImage(environment: VmEnvironment): VmImage {
  const { clock, images, vmTelemetry } = environment;
  const { tracing } = vmTelemetry.telemetry;
  let known = new Map<string, ImageManifest>();

  /** Manifest with which the VM was created. */
  async function resolve({ name, digest }: NamedVersion, signal: AbortSignal): Promise<ImageManifest> {
    // If each attempt without a store were a failed start, the next one could come minutes after its return.
    const manifest =
      known.get(digest) ??
      (await retryWhile(
        { clock, backoff: RESOLVE_RETRY, signal },
        (error) => isPassing(toBlixardError(error)),
        () => environment.resolveImage(name, digest),
      ));
    if (manifest.digest === digest) return manifest;
    throw new BlixardError("IMAGE_NOT_FOUND", `${titleOfImage(manifest.name)} is not the one the VM was created with`, {
      hint: `Import the image with digest ${digest} again. The VM keeps its disks meanwhile.`,
    });
  }

  async function materializeAll(assignment: VmAssignment, signal: AbortSignal): Promise<MaterializedImage> {
    const own = await resolve({ name: imageOfVm(assignment), digest: assignment.imageDigest }, signal);
    const others = await Promise.all(
      furtherImagesOf(assignment.project, assignment.spec).map((version) => resolve(version, signal)),
    );
    const root = assignment.rootImage === undefined ? own : await resolve(rootVersionOf(assignment), signal);
    known = new Map([own, root, ...others].map((manifest) => [manifest.digest, manifest]));
    const image = await images.materialize(root, signal);
    if (assignment.spec.programs.length + others.length === 0 && root === own) return image;
    const main = root === own ? image : await images.materialize(own, signal);
    const further = await Array.fromAsync(others, (manifest) => images.materialize(manifest, signal));
    const programImages = new Map([["", main], ...further.map((each) => [each.digest, each] as const)]);
    return {
      ...image,
      programImages,
      archivePaths: new Map(further.flatMap((each) => [...(each.archivePaths ?? [])])),
    };
  }

  return {
    async findFormer({ imageDigest, mainImageDigest, spec }, signal) {
      const manifest = (await images.keptManifests()).find(({ digest }) => digest === imageDigest);
      // The root disk also has the volumes of further programs, and those of a later image of the main one.
      const hasOtherRoots = spec.programs.length > 0 || mainImageDigest !== undefined;
      const mayHaveVolumes = manifest !== undefined && (mayDeclareVolumes(manifest) || hasOtherRoots);
      return mayHaveVolumes ? images.materialize(manifest, signal) : undefined;
    },
    async materialize(assignment, { operationId }, signal) {
      const startMs = clock.monotonicMs();
      const attributes = {
        ...vmTelemetry.identify(assignment),
        "blixard.operation.id": operationId,
        "blixard.image.name": assignment.spec.image,
        "blixard.image.digest": assignment.imageDigest,
      };
      let failure: unknown;
      try {
        // A node that gets the disks of a moving VM needs its image before any other step of the move.
        const parent = tracing.active() ?? assignment.migration?.trace ?? null;
        return await tracing.span(vmImage, { attributes, parent }, () => materializeAll(assignment, signal));
      } catch (error) {
        failure = error;
        throw error;
      } finally {
        vmTelemetry.phase("image", clock.monotonicMs() - startMs, failure);
      }
    },
  };
}
