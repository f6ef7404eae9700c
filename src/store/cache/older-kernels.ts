/** Finds out whether a guest runs an older kernel or runtime than its node has. */
import { RUN_LABEL } from "#model/compose-labels.ts";
import { usesNodeKernel } from "#model/image/guest-runtime.ts";
import { imageOfVm } from "#model/image/image.ts";
import { findImageVersion } from "#model/image/image-versions.ts";
import { findOlderPart, type OlderKernel } from "#model/runtime-version.ts";
import { programsText, stoppedProgramsOf } from "#model/program-restart.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "./store-view.ts";

/** The runs of jobs and of `compose run` end by themselves, so they never count. */
export function findOlderKernel(view: StoreView, vm: Vm): OlderKernel | undefined {
  const { intent, status } = vm;
  const offered = view.node(status.nodeId ?? "")?.guestRuntime;
  const hasGuest = status.state === "running" || status.state === "paused";
  if (offered === undefined || !hasGuest || intent.desiredState === "deleted") return undefined;
  const booted = status.machine?.runtime;
  const part = findOlderPart(booted, offered);
  if (part === undefined || intent.owner?.kind === "job" || RUN_LABEL in intent.spec.labels) return undefined;
  const image = findImageVersion(view, imageOfVm(intent), intent.imageDigest);
  if (booted === undefined && (image === undefined || !usesNodeKernel(image))) return undefined;
  return { part, offered, obstacle: findObstacle(vm, image?.guest !== undefined) };
}

function findObstacle({ intent, status }: Vm, isFromTemplate: boolean): string {
  if (isFromTemplate && intent.owner !== undefined) {
    return `each new member continues from template ${intent.spec.image}, so create the template again`;
  }
  if (status.state === "paused" || intent.desiredState !== "running") return "it does not run, so resume it first";
  if (intent.release?.state === "proving") return "a release of it is in progress";
  const stopped = stoppedProgramsOf(intent);
  if (stopped.length > 0) return `a restart would also start ${programsText(stopped)}, which a user has stopped`;
  // They may be those of a release that has failed.
  return intent.pending === undefined ? "" : "a restart would also give it its pending settings";
}
