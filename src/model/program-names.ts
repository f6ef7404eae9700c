/**
 * The programs of a VM share its lists of variables and secrets, so that these are stored, hidden and changed in one way.
 * An item for a further program begins with that one's name, as in `worker:QUEUE=mail`. Pure.
 */
import { describe, invalid } from "./names.ts";

/** The program that the VM's own settings describe. */
export const MAIN_PROGRAM = "main";

/** Undefined if it is empty. @throws BlixardError INVALID_ARGUMENT */
export function parseProgramName(name: unknown, field: string): string | undefined {
  if (name === undefined || name === "") return undefined;
  if (typeof name === "string" && /^[a-z][a-z0-9-]{0,31}$/.test(name)) return name;
  const hint = "Use at most 32 lower-case letters, digits and '-', and begin with a letter.";
  throw invalid(field, `${describe(name)} is not the name of a program`, hint);
}

export interface WithPrograms {
  readonly programs: readonly { readonly name: string }[];
}

export function programNamesOf({ programs }: WithPrograms): readonly string[] {
  return [MAIN_PROGRAM, ...programs.map(({ name }) => name)];
}

export function forProgram(program: string, item: string): string {
  return `${program}:${item}`;
}

/** A variable of .NET, such as `Logging:Level`, stays whole unless a program has that name. */
export function splitProgram(spec: WithPrograms, text: string): { readonly program: string; readonly item: string } {
  const program = spec.programs.find(({ name }) => text.startsWith(forProgram(name, "")))?.name;
  return program === undefined
    ? { program: MAIN_PROGRAM, item: text }
    : { program, item: text.slice(program.length + 1) };
}

/** For the target of a secret or a mount. A variable such as `Logging:Level` stays whole, because no program has that name. */
export function splitTarget(text: string): { readonly program: string | undefined; readonly target: string } {
  const program = /^[a-z][a-z0-9-]*(?=:)/.exec(text)?.[0];
  return { program, target: program === undefined ? text : text.slice(program.length + 1) };
}
