/**
 * People put passwords into variables, commands and user data, so the store encrypts them. A recovery without the
 * cluster's key leaves a placeholder for each value. An update replaces placeholders like any other value, and no guest
 * starts while one is left. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import { listFirst } from "../names.ts";

export const LOST_VALUE = "blixard:lost-value";

const hide = (): string => LOST_VALUE;

/** Each placeholder is valid for its field, so that an update can give the values back one by one. */
export const placeholders = {
  /** The name stays, as that of a secret does. */
  environment: (variable: string): string => `${variable.slice(0, variable.indexOf("=") + 1)}${LOST_VALUE}`,
  userData: (): string => `#cloud-config\n# ${LOST_VALUE}\n`,
  entrypoint: hide,
  command: hide,
  commandLine: hide,
  readyCommand: hide,
  liveCommand: hide,
  renewCommand: hide,
} as const;

type EncryptedSettings = Readonly<Record<keyof typeof placeholders, string | readonly string[]>>;
type SettingsWithPrograms = EncryptedSettings & {
  readonly programs?: readonly (Partial<EncryptedSettings> & { readonly name: string })[];
  /** The store encrypts the entries of a mount, so a lost one has none. */
  readonly files: readonly { readonly path: string; readonly entries: readonly unknown[] }[];
};
const names = Object.keys(placeholders) as readonly (keyof EncryptedSettings)[];
const MAXIMUM_NAMED = 10;

export function isLost(spec: Partial<EncryptedSettings>, name: keyof EncryptedSettings): boolean {
  return [spec[name] ?? []].flat().some((value) => value === placeholders[name](value));
}

/** Names them for people: `the variable DB_URL`, `the user data`. */
export function lostSettingsOf(spec: SettingsWithPrograms): readonly string[] {
  const variables = [spec.environment].flat().filter((variable) => variable === placeholders.environment(variable));
  const others = names.filter((name) => name !== "environment" && isLost(spec, name));
  const programs = (spec.programs ?? []).filter((program) => names.some((name) => isLost(program, name)));
  return [
    ...variables.map((variable) => `the variable ${variable.slice(0, variable.indexOf("="))}`),
    ...spec.files.flatMap(({ path, entries }) => (entries.length === 0 ? `the files at ${path}` : [])),
    ...others.map((name) => `the ${name.replace(/[A-Z]/, (letter) => ` ${letter.toLowerCase()}`)}`),
    ...programs.map(({ name }) => `the commands of program ${name}`),
  ];
}

/** @throws BlixardError SECRET_UNAVAILABLE */
export function refuseLostSettings(
  spec: SettingsWithPrograms,
  vmName: string,
  owner: { readonly kind: string; readonly name: string } | undefined,
): void {
  const lost = lostSettingsOf(spec);
  if (lost.length === 0) return;
  const update = `\`blixard ${owner?.kind ?? "vm"} update ${owner?.name ?? vmName}\``;
  const restart = owner === undefined ? `, then run \`blixard vm restart ${vmName}\`` : "";
  const message = `a recovery without the cluster's key has lost ${listFirst(lost, MAXIMUM_NAMED)} of VM ${vmName}`;
  throw new BlixardError("SECRET_UNAVAILABLE", message, {
    hint: `Give the values again with \`blixard apply\` or ${update}${restart}. The disks stay.`,
  });
}
