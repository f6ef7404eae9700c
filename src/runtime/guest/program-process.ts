/** Decides what the process of a container's program gets: its command, variables and limits. Pure. */
import type { ImageConfig } from "#model/image/image-config.ts";
import { keyOfPair } from "#model/names.ts";
import { MAIN_PROGRAM, splitProgram } from "#model/program-names.ts";
import { namesSecret } from "#model/secret/vm-secrets.ts";
import { parseSysctl, parseUlimit } from "#model/vm/container-options.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import type { ProgramSettings } from "#model/vm/vm-programs.ts";
import { programOf } from "#model/vm/vm-spec.ts";

/** The main program and the further ones have these in common. */
export interface Program extends Omit<ProgramSettings, "image" | "volumes"> {
  readonly name: string;
}

/** The main one comes first. */
export function programsOf(spec: VmSpec): readonly Program[] {
  return [{ ...spec, name: MAIN_PROGRAM }, ...spec.programs];
}

/** As in Docker, an entrypoint of the VM also removes the image's command. */
export function commandOf(image: ImageConfig, settings: Pick<Program, "entrypoint" | "command">): readonly string[] {
  if (settings.entrypoint.length > 0) return programOf(settings);
  return [...image.entrypoint, ...(settings.command.length > 0 ? settings.command : image.command)];
}

/** Returns the VM's variables for this program. Those that name a secret still have its reference. */
export function ownVariablesOf(spec: VmSpec, name: string): readonly string[] {
  return spec.environment
    .map((text) => splitProgram(spec, text))
    .flatMap((own) => (own.program === name ? own.item : []));
}

const NAMES_SERVICE = /^OTEL_RESOURCE_ATTRIBUTES=(?:.*,)?\s*service\.name\s*=/;

/** A later variable replaces an earlier one. The guest gets those with secrets together with the other secrets. */
export function variablesOf(spec: VmSpec, name: string, image: ImageConfig): readonly string[] {
  const own = ownVariablesOf(spec, name);
  // The main program has the name of its VM or its group, unless it says another.
  const hasService = name === MAIN_PROGRAM || own.some((text) => NAMES_SERVICE.test(text));
  return [
    ...image.environment.filter((text) => text.includes("=")),
    ...(hasService ? [] : [`OTEL_SERVICE_NAME=${name}`]),
    ...own.filter((text) => !namesSecret(text)),
  ];
}

/** Returns the names of all variables that the image and the VM give this program, also as secrets. */
export function variableNamesOf(spec: VmSpec, name: string, image: ImageConfig): readonly string[] {
  const secrets = Object.keys(spec.secrets).map((target) => splitProgram(spec, target));
  return [
    ...[...image.environment, ...ownVariablesOf(spec, name)].map(keyOfPair),
    ...secrets.flatMap(({ program, item }) => (program === name ? item : [])),
  ];
}

/**
 * Servers open many files. The soft limit is lower, because some programs close every possible file when they start.
 * The kernel's limit of processes follows from the memory, and is too low for Elasticsearch.
 */
const USUAL_ULIMITS = ["nofile=65536:524288", "nproc=-1"];

/** guest/agent/namespaces.c reads them. */
export function optionsOf({ readOnly, sysctls, ulimits }: Program): readonly string[] {
  const limits = new Map([...USUAL_ULIMITS, ...ulimits].map((text) => [keyOfPair(text), parseUlimit(text)]));
  return [
    ...(readOnly === true ? ["read-only"] : []),
    ...sysctls.map((text) => parseSysctl(text)).map(({ name, value }) => `sysctl ${name}=${value}`),
    ...limits.values().map(({ name, resource, soft, hard }) => `limit ${name} ${resource} ${soft} ${hard}`),
  ];
}
