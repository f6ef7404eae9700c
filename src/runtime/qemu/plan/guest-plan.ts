/** Makes the plan of a guest from what a launch knows about its VM. Pure. */
import { type MaterializedImage, requireImageConfig } from "#model/image/image.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { formatTraceparent } from "#trace/w3c-trace-context.ts";
import type { GuestPlan } from "../../guest/plan-format.ts";
import { type GuestInput, planGuest } from "../../guest/plan-guest.ts";
import { planRoots, type RootsInput } from "../../guest/plan-roots.ts";
import type { LaunchRequest } from "../../runtime.ts";
import { FILES_DISK, listPackedFiles } from "../seed/files-disk.ts";
import { withRunsAsPrograms } from "../../guest-runs.ts";
import type { ProgramRequest } from "../../machine-programs.ts";
import { imagesBesideRoot, imageSlotOf, serialOf } from "./image-disks.ts";

type PlannedVm = ProgramRequest & Partial<Pick<LaunchRequest, "trace">>;

export interface PlanOptions extends Pick<GuestInput, "accelerator">, Partial<Pick<RootsInput, "filesDisk">> {
  /** See `SavedMachine.imageSlots`. */
  readonly imageSlots?: readonly string[] | undefined;
}

/** @throws BlixardError IMAGE_INVALID */
export function planGuestOf(
  vm: PlannedVm,
  { accelerator, imageSlots = [], filesDisk = FILES_DISK }: PlanOptions,
): GuestPlan {
  const { owner, trace, mustPassCheck, hasFrequentMetrics, programControl } = vm;
  const whole = withRunsAsPrograms(vm);
  const { spec, image } = whole;
  const describe = (own: MaterializedImage) => ({ digest: own.digest, config: requireImageConfig(own) });
  const imageOf = (digest: string) => describe(image.programImages?.get(digest) ?? image);
  const programs = [{ name: MAIN_PROGRAM, imageDigest: "" }, ...spec.programs];
  const images = new Map(programs.map(({ name, imageDigest }) => [name, imageOf(imageDigest)]));
  const imageDisks = new Map(
    Array.from(imagesBesideRoot(whole).keys(), (digest) => {
      const serial = serialOf("image", digest);
      return [digest, { serial, slot: imageSlotOf(imageSlots, serial) }];
    }),
  );
  const secretModesOfRuns = new Map(vm.runs?.map(({ program, request }) => [program, request.spec.secretModes]));
  const runs = [...secretModesOfRuns.keys()];
  const files = listPackedFiles(spec.files);
  return planGuest({
    ...{ spec, accelerator, images, runs, secretModesOfRuns, mustPassCheck, hasFrequentMetrics },
    revisions: programControl?.revisions,
    stopped: programControl?.stopped,
    roots: planRoots({ spec, rootImage: describe(image), images, imageDisks, files, filesDisk, runs }),
    isJob: owner?.kind === "job",
    traceparent: trace && formatTraceparent(trace),
  });
}
