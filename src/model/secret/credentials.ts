/**
 * The rule that says which values in the settings of a VM are credentials. A value is one by the name of its variable or
 * option, by its place in a URL or a connection string, by its look, or because a client has marked it. Pure.
 */
import { keyOfPair } from "../names.ts";
import { forProgram } from "../program-names.ts";
import { commandFields, commandTextsOf, mapCommandTexts, type WithCommands } from "../command-texts.ts";
import { findMarked, type MarkedSettings } from "./credential-marks.ts";
import { isCredential } from "./credential-names.ts";
import { findInText, findInVariable, findInWords, type FoundCredential } from "./find-credentials.ts";
import { LOST_VALUE } from "./lost-settings.ts";
import { isOrdinary } from "./ordinary-words.ts";

export interface CredentialSettings extends MarkedSettings {
  readonly image?: string | undefined;
  readonly hostname?: string | undefined;
  readonly user?: string | undefined;
}

interface WithFiles {
  /** The content is in Base64. */
  readonly files?: readonly { path: string; entries: readonly { name: string; content: string }[] }[] | undefined;
}

export interface Credentials {
  /** These are hidden wherever they appear. */
  readonly distinctive: readonly string[];
  /** These also appear by chance, as `postgres` does. They are hidden only where they stand as a password. */
  readonly ordinary: readonly string[];
}

export const HIDDEN_CREDENTIAL = "(not shown)";

/** In the source of a program, `password = form.password` is not a credential. */
const FILE_OF_SETTINGS = /(?:\.(?:env|conf|cnf|cfg|ini|toml|ya?ml|json|properties)|\/\.env\.[\w.-]+)$/;

/** @param further are more names of the VM, and credentials that are known in another way */
export function credentialsOf(
  settings: CredentialSettings & WithFiles,
  further: { readonly names?: readonly string[]; readonly values?: readonly string[] } = {},
): Credentials {
  const inFiles = (settings.files ?? []).flatMap(({ path, entries }) =>
    entries
      .filter(({ name }) => FILE_OF_SETTINGS.test(name === "" ? path : `/${name}`))
      .flatMap(({ content }) => findInText(textOfBase64(content))),
  );
  const inTexts = [...findInText(settings.userData ?? ""), ...inFiles].map(({ value }) => value);
  return sortOut(settings, findInCommands(settings), [...(further.values ?? []), ...inTexts], further.names);
}

/** Returns whether the variable is a credential or has one inside. @param variable is `NAME=value` */
export function hasCredential(variable: string): boolean {
  return findIn(variable).length > 0;
}

/** Replaces the credentials inside the commands, and removes the marks, which no longer fit. */
export function hideCredentials<T extends CredentialSettings>(settings: T): T {
  const unmarked = settings.credentialMarks?.length ? { ...settings, credentialMarks: [] } : settings;
  if (commandTextsOf(settings).size === 0) return unmarked;
  const found = findInCommands(settings);
  const { distinctive } = sortOut(settings, found);
  const marked = Map.groupBy(findMarked(settings), ({ key }) => key);
  return mapCommandTexts(unmarked, (text, key) => {
    const repeated = distinctive.flatMap((value) => occurrencesOf(value, text));
    return hide(text, [...(found.get(key) ?? []), ...(marked.get(key) ?? []), ...repeated]);
  });
}

/** The text is a line of a shell, a URL, or the arguments of a kernel. */
export function hideCredentialsInText(text: string): string {
  return hide(text, findInText(text));
}

export function occurrencesOf(value: string, text: string): readonly FoundCredential[] {
  const found: FoundCredential[] = [];
  for (let start = text.indexOf(value); start !== -1; start = text.indexOf(value, start + value.length))
    found.push({ value, start, end: start + value.length });
  return found;
}

function hide(text: string, found: readonly FoundCredential[]): string {
  // A text that was hidden before stays as it is.
  const all = found.length === 0 ? [] : [...found, ...occurrencesOf(HIDDEN_CREDENTIAL, text)];
  let [shown, position] = ["", 0];
  for (const { start, end } of all.toSorted((one, other) => one.start - other.start)) {
    if (start > position || shown === "") shown += text.slice(position, start) + HIDDEN_CREDENTIAL;
    position = Math.max(position, end);
  }
  return shown + text.slice(position);
}

function textOfBase64(content: string): string {
  return new TextDecoder().decode(Uint8Array.from(atob(content), (byte) => byte.charCodeAt(0)));
}

function findIn(variable: string): readonly FoundCredential[] {
  return findInVariable(keyOfPair(variable), variable.slice(variable.indexOf("=") + 1));
}

/** The keys are those of `commandTextsOf`. */
export function findInCommands(settings: WithCommands): ReadonlyMap<string, readonly FoundCredential[]> {
  const ofPrograms = (settings.programs ?? []).flatMap((program) =>
    findInOwnCommands(program).map(([key, found]) => [forProgram(program.name, key), found] as const),
  );
  return new Map([...findInOwnCommands(settings), ...ofPrograms]);
}

function findInOwnCommands(settings: WithCommands): readonly (readonly [string, readonly FoundCredential[]])[] {
  // An option at the end of the entrypoint has its value in the command.
  const words = (["entrypoint", "command"] as const).flatMap((name) =>
    [settings[name] ?? []].flat().map((text, index) => ({ key: `${name}.${index}`, text })),
  );
  const inWords = findInWords(words.map(({ text }) => text));
  return [
    ...words.map(({ key }, index) => [key, inWords[index] ?? []] as const),
    ...commandFields.flatMap((name) => {
      const text = settings[name];
      return typeof text === "string" && text !== "" ? [[name, findInText(text)] as const] : [];
    }),
  ];
}

function sortOut(
  settings: CredentialSettings,
  inCommands: ReadonlyMap<string, readonly FoundCredential[]>,
  further: readonly string[] = [],
  furtherNames: readonly string[] = [],
): Credentials {
  const { environment = [], image = "", hostname = "", user = "" } = settings;
  const found = [...findMarked(settings), ...environment.flatMap(findIn), ...[...inCommands.values()].flat()];
  const values = new Set([...found.map(({ value }) => value.trim()), ...further]).difference(new Set(["", LOST_VALUE]));
  if (values.size === 0) return { distinctive: [], ordinary: [] };
  const names = [image, hostname, user, ...furtherNames, ...environment.flatMap(namesIn)].join("\n").toLowerCase();
  const { distinctive = [], ordinary = [] } = Object.groupBy(values, (value) =>
    isOrdinary(value, names) ? "ordinary" : "distinctive",
  );
  return { distinctive, ordinary };
}

/** A password that is also the name of a user, a database or a host appears in logs as that name. */
function namesIn(variable: string): readonly string[] {
  const name = keyOfPair(variable);
  const value = variable.slice(name.length + 1);
  const mayBeName = /(?:user|name|db|database|schema|host|server|env)$/i.test(name) && /^[\w.-]+$/.test(value);
  const isName = mayBeName && !isCredential(name, value);
  const [, scheme = "", user = "", place = ""] =
    /^([\w+:]{1,32}):\/\/([^:@/]*):\S*@([^?@]*)(?:\?|$)/.exec(value.slice(0, 2048)) ?? [];
  return [name, isName ? value : "", scheme, user, place];
}
