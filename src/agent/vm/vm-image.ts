/** Provides the files of a VM's image. It remembers the manifest, so a restart works without the control plane. */
import { vmImage } from "#gen/telemetry/spans.ts";
import { BlixardError, isPassing, toBlixardError } from "#base/errors.ts";
import { retryWhile } from "#base/waiting.ts";
import { mayDeclareVolumes } from "#model/image/container-traits.ts";
import { type ImageManifest, imageOfVm, type MaterializedImage } from "#model/image/image.ts";
import type { VmAssignment, VmDescription } from "#model/vm/vm.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import type { StepTrace } from "./vm-operation.ts";

export interface VmImage {
  /** @throws BlixardError IMAGE_NOT_FOUND, IMAGE_CORRUPT, DISK_FULL; the reason of `signal` */
  materialize(assignment: VmAssignment, trace: StepTrace, signal: AbortSignal): Promise<MaterializedImage>;
  /** See `LaunchRequest.findFormerImage`. @throws as `materialize` */
  findFormer(former: VmDescription, signal: AbortSignal): Promise<MaterializedImage | undefined>;
}

const RESOLVE_RETRY = { initialMs: 100, maximumMs: 2_000 };

export function createVmImage(environment: VmEnvironment): VmImage {
  const { clock, images, vmTelemetry } = environment;
  const { tracing } = vmTelemetry.telemetry;
  let known: ImageManifest | undefined;

  /** Manifest with which the VM was created. */
  async function resolve(assignment: VmAssignment, signal: AbortSignal): Promise<ImageManifest> {
    const { imageDigest, spec } = assignment;
    if (known?.digest === imageDigest) return known;
    // If each attempt without a store were a failed start, the next one could come minutes after its return.
    const manifest = await retryWhile(
      { clock, backoff: RESOLVE_RETRY, signal },
      (error) => isPassing(toBlixardError(error)),
      () => environment.resolveImage(imageOfVm(assignment), imageDigest),
    );
    if (manifest.digest !== imageDigest) {
      throw new BlixardError("IMAGE_NOT_FOUND", `image ${spec.image} is not the one the VM was created with`, {
        hint: `Import the image with digest ${imageDigest} again. The VM keeps its disks meanwhile.`,
      });
    }
    known = manifest;
    return manifest;
  }

  return {
    async findFormer({ imageDigest, spec }, signal) {
      const manifest = (await images.keptManifests()).find(({ digest }) => digest === imageDigest);
      // The root disk also has the volumes of further programs.
      const mayHaveVolumes = manifest !== undefined && (mayDeclareVolumes(manifest) || spec.programs.length > 0);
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
        return await tracing.span(vmImage, { attributes, parent }, async () =>
          images.materialize(await resolve(assignment, signal), signal),
        );
      } catch (error) {
        failure = error;
        throw error;
      } finally {
        vmTelemetry.phase("image", clock.monotonicMs() - startMs, failure);
      }
    },
  };
}
