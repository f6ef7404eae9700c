/** Finds the programs that other settings touch, and whether a guest can get these settings without a boot. Pure. */
import { hasSameContent } from "#base/same-content.ts";
import { MAIN_PROGRAM, programNamesOf, splitProgram } from "../program-names.ts";
import { secretNamesOf } from "../secret/vm-secrets.ts";
import { owesBoot, type ProgramChange, stoppedProgramsOf } from "../program-restart.ts";
import { type VmFieldName, vmFields } from "./vm-fields.ts";
import { programFieldNames } from "./vm-programs.ts";
import { costOf, differingSettings } from "./vm-update.ts";
import type { RootImage, Vm, VmIntent, VmSettings } from "./vm.ts";
import { areVolumesSettled } from "#disks/rules/vm-volumes.ts";

/** Every program has these settings for itself. A sysctl belongs to the kernel, and a VM's volumes change by themselves. */
const fieldsOfPrograms: ReadonlySet<VmFieldName> = new Set([
  ...programFieldNames.filter((name) => name !== "sysctls" && name !== "volumes"),
  ...(["environment", "secrets", "files", "programs"] as const),
]);

export function isFieldOfPrograms(name: VmFieldName): boolean {
  return fieldsOfPrograms.has(name);
}

/**
 * Returns undefined if the running guest can get these settings by restarting only the programs that they touch.
 * Otherwise, it returns a clause for "the VM boots, because".
 */
export function whyBoot(vm: Vm, next: VmSettings): string | undefined {
  const { intent, status } = vm;
  const field = findBootChange(intent, next);
  if (field !== undefined) return `"${vmFields[field].title}" changes`;
  const isUp = status.state === "running" || status.state === "migrating";
  if (!isUp || intent.desiredState !== "running" || owesBoot(intent, status)) return "its guest does not run now";
  if (status.acceptsPlans !== true) return "its guest has started before the upgrade, or has its own kernel";
  return areVolumesSettled(vm) ? undefined : "its volumes are changing";
}

/** A VM with one program ends and starts with it, so that a new version also gets a new root disk. */
export function hasSeveralPrograms(...settings: readonly VmSettings[]): boolean {
  return settings.some(({ spec }) => spec.programs.length > 0);
}

/** Returns the first changed setting that only a boot can follow. */
function findBootChange(before: VmSettings, after: VmSettings): VmFieldName | undefined {
  const sysctlsOf = ({ spec }: VmSettings) => [spec, ...spec.programs].flatMap(({ sysctls }) => sysctls).toSorted();
  if (!hasSameContent(sysctlsOf(before), sysctlsOf(after))) return "sysctls";
  return differingSettings(before, after).find((name) => {
    // A ready command turns the agent on, which every container has anyway.
    if (name === "guestAgent") return before.spec.guestAgent === false || after.spec.guestAgent === false;
    // The programs would start before their volumes have arrived.
    if (name === "volumes" || name === "disks") return true;
    return !isFieldOfPrograms(name) && costOf(name, before, after) !== "at-once";
  });
}

/** @param stopped these programs stay stopped, whatever settings they get */
export function programChangeOf(before: VmSettings, after: VmSettings, stopped: readonly string[] = []): ProgramChange {
  const runningOf = ({ spec }: VmSettings) => programNamesOf(spec).filter((name) => !stopped.includes(name));
  const [old, wanted] = [runningOf(before), runningOf(after)];
  const differs = (name: string): boolean => !hasSameContent(shareOf(before, name), shareOf(after, name));
  return {
    restarted: wanted.filter((name) => old.includes(name) && differs(name)),
    started: wanted.filter((name) => !old.includes(name)),
    stopped: old.filter((name) => !wanted.includes(name)),
  };
}

/** As `docker compose up` does, a release also starts what was stopped. */
export function changeWithStart(intent: VmIntent, next: VmSettings): ProgramChange {
  const stopped = stoppedProgramsOf(intent);
  const change = programChangeOf(intent, next, stopped);
  return { ...change, started: [...change.started, ...stopped.filter((name) => hasProgram(next, name))] };
}

export function hasProgram({ spec }: VmSettings, name: string): boolean {
  return programNamesOf(spec).includes(name);
}

/** Returns all that one program gets of the settings of its VM. */
function shareOf({ spec, imageDigest, secretVersions }: VmSettings, name: string) {
  const isOwn = (text: string): boolean => splitProgram(spec, text).program === name;
  const further = spec.programs.find((program) => program.name === name);
  const settings = name === MAIN_PROGRAM ? spec : further;
  const environment = spec.environment.filter(isOwn);
  const secrets = Object.fromEntries(Object.entries(spec.secrets).filter(([target]) => isOwn(target)));
  const fields = programFieldNames.filter((key) => key !== "image" && key !== "volumes");
  return {
    settings: fields.map((key) => settings?.[key]),
    // The name of an image does not count. A program whose image an apply has yet to import has only that.
    image: further?.imageDigest || further?.image || imageDigest,
    volumes: further?.volumes,
    environment,
    secrets,
    secretVersions: secretNamesOf({ secrets, environment }).map((secret) => secretVersions?.[secret]),
    files: spec.files.filter(({ path }) => isOwn(path)),
  };
}

/** The image below the root disk. */
function rootImageOf({ spec, imageDigest: digest, isImageShared: isShared, rootImage }: VmSettings): RootImage {
  return rootImage ?? { name: spec.image, digest, isShared };
}

/** A running guest keeps its root disk. Its main program gets another image as a further program does, as an overlay. */
export function onRootDiskOf(before: VmSettings, next: VmSettings): VmSettings {
  const root = rootImageOf(before);
  const { imageDiskBytes, rootResetTimeMs } = before;
  return { ...next, imageDiskBytes, rootResetTimeMs, rootImage: root.digest === next.imageDigest ? undefined : root };
}
