/** Visits the texts of a VM's commands, in which people put passwords: `redis-server --requirepass …`. Pure. */
import { forProgram } from "./program-names.ts";

export const commandFields = [
  "entrypoint",
  "command",
  "commandLine",
  "readyCommand",
  "liveCommand",
  "renewCommand",
] as const;

type Commands = { readonly [Name in (typeof commandFields)[number]]?: string | readonly string[] | undefined };
export type WithCommands = Commands & {
  readonly programs?: readonly (Commands & { readonly name: string })[] | undefined;
};
/** @param key as in `Declaration.hiddenTexts` */
type Change = (text: string, key: string) => string;

export function mapCommandTexts<T extends WithCommands>(settings: T, change: Change): T {
  const programs = settings.programs?.map((program) =>
    mapOwnTexts(program, (text, key) => change(text, forProgram(program.name, key))),
  );
  return { ...mapOwnTexts(settings, change), ...(programs && { programs }) };
}

function mapOwnTexts<T extends Commands>(settings: T, change: Change): T {
  const changed = commandFields.flatMap((name) => {
    const value = settings[name];
    if (value === undefined) return [];
    const changeWord = (word: string, index: number): string => change(word, `${name}.${index}`);
    return [[name, typeof value === "string" ? change(value, name) : value.map(changeWord)] as const];
  });
  return { ...settings, ...Object.fromEntries(changed) };
}

/** Returns the texts that are not empty, by their keys. */
export function commandTextsOf(settings: WithCommands): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  mapCommandTexts(settings, (text, key) => {
    if (text !== "") texts.set(key, text);
    return text;
  });
  return texts;
}
