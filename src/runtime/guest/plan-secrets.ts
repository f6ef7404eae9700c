/** Makes the steps that give the programs of a container image their secrets. The guest keeps these in memory. Pure. */
import { hash } from "node:crypto";
import { MAIN_PROGRAM, splitTarget } from "#model/program-names.ts";
import { isFileTarget, namesSecret, type SecretValues } from "#model/secret/vm-secrets.ts";
import { parseSecretMode } from "#model/vm/container-options.ts";
import type { GuestPlan, SecretPlace } from "./plan-format.ts";
import type { Step } from "./root-steps.ts";

const STATE_FOLDER = "/run/agent";
export const PROGRAM_FOLDERS = `${STATE_FOLDER}/programs`;
/** A guest that boots waits for this file. */
const HAS_SECRETS = `${STATE_FOLDER}/has-secrets`;

/** It has the name of each program. */
export type SecretPlaces = readonly (readonly [program: string, place: SecretPlace])[];

/** guest/agent/README.md lists its files. */
export function programFolderOf(name: string): string {
  return `${PROGRAM_FOLDERS}/${name}`;
}

export function secretPlacesOf({ programs }: GuestPlan): SecretPlaces {
  return programs.map(({ name, secrets }) => [name, secrets]);
}

/** These are for a guest that boots, or continues from a template. Repeating them has no further effect. */
export function planFirstSecrets(places: SecretPlaces, values: SecretValues): readonly Step[] {
  return [
    ["unless-exists", HAS_SECRETS],
    ...places.flatMap(([program, place]) => planSecretsOf(program, place, values)),
    ["write-words", HAS_SECRETS],
  ];
}

/** A running guest gives a program its secrets together with its new root. */
export function withSecrets(plan: GuestPlan, values: SecretValues): GuestPlan {
  const programs = plan.programs.map((program) => ({
    ...program,
    activate: [...program.activate, ...planSecretsOf(program.name, program.secrets, values)],
  }));
  return { ...plan, programs };
}

/** A program that runs already can get variables only with a new start. */
export function hasSecretVariables(program: string, values: SecretValues): boolean {
  return ownSecretsOf(program, values).some(({ target }) => !isFileTarget(target));
}

function planSecretsOf(program: string, { root, user, modes }: SecretPlace, values: SecretValues): readonly Step[] {
  const folder = programFolderOf(program);
  const secrets = ownSecretsOf(program, values);
  const variables = secrets
    .filter(({ target }) => !isFileTarget(target))
    .flatMap(({ target, value }) => [Buffer.from(`${target}=`), value, Buffer.of(0)]);
  const files = secrets.filter(({ target }) => isFileTarget(target));
  return [
    ["write-bytes", `${folder}/secret-variables`, Buffer.concat(variables).toString("hex")],
    ...files.flatMap(({ target, value }) => {
      // The path may be on a disk, so the file is mounted over it.
      const source = `${folder}/secret-${hash("sha256", target)}`;
      return [
        ["write-bytes", source, Buffer.from(value).toString("hex")],
        ["mount-secret", root, source, target, user, modeOf(target, modes)],
      ];
    }),
  ];
}

function ownSecretsOf(name: string, values: SecretValues): readonly { target: string; value: Uint8Array }[] {
  return Object.entries(values).flatMap(([text, value]) => {
    const { program = MAIN_PROGRAM, target } = splitTarget(text);
    return program === name && !namesSecret(text) ? { target, value } : [];
  });
}

/** An empty mode lets the guest choose by the program's user. */
function modeOf(path: string, texts: readonly string[]): string {
  const modes = texts.map((text) => parseSecretMode(text));
  return (
    (modes.findLast((each) => each.path === path) ?? modes.findLast((each) => each.path === undefined))?.mode ?? ""
  );
}
