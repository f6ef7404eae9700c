/** Makes the plan of a guest from what a launch knows about its VM. Pure. */
import { type MaterializedImage, requireImageConfig } from "#model/image/image.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { imagesOfPrograms, programDiskName } from "#model/vm/vm-programs.ts";
import { formatTraceparent } from "#trace/w3c-trace-context.ts";
import type { GuestPlan } from "../../guest/plan-format.ts";
import { type GuestInput, planGuest } from "../../guest/plan-guest.ts";
import { planRoots, type RootsInput } from "../../guest/plan-roots.ts";
import type { LaunchRequest } from "../../runtime.ts";
import { FILES_DISK, listPackedFiles } from "../seed/files-disk.ts";

type PlannedVm = Pick<LaunchRequest, "spec" | "image" | "owner" | "trace" | "mustPassCheck" | "hasFrequentMetrics">;

type PlanOptions = Pick<GuestInput, "accelerator" | "revisions" | "stopped" | "runs"> &
  Partial<Pick<RootsInput, "imageDisks" | "filesDisk">>;

/** @throws BlixardError IMAGE_INVALID */
export function planGuestOf(vm: PlannedVm, options: PlanOptions): GuestPlan {
  const { spec, image, owner, trace, mustPassCheck, hasFrequentMetrics } = vm;
  const describe = (own: MaterializedImage) => ({ digest: own.digest, config: requireImageConfig(own) });
  const imageOf = (digest: string) => describe(image.programImages?.get(digest) ?? image);
  const programs = [{ name: MAIN_PROGRAM, imageDigest: "" }, ...spec.programs];
  const images = new Map(programs.map(({ name, imageDigest }) => [name, imageOf(imageDigest)]));
  const disksOfBoot = imagesOfPrograms(spec).map(
    (digest, index) => [imageOf(digest).digest, { serial: programDiskName(index) }] as const,
  );
  const { imageDisks = new Map(disksOfBoot), filesDisk = FILES_DISK, runs } = options;
  const files = listPackedFiles(spec.files);
  return planGuest({
    ...options,
    spec,
    images,
    roots: planRoots({ spec, rootImage: describe(image), images, imageDisks, files, filesDisk, runs }),
    mustPassCheck,
    hasFrequentMetrics,
    isJob: owner?.kind === "job",
    traceparent: trace && formatTraceparent(trace),
  });
}
