/** Marks where a table has got a credential from a variable or a file, because only the client knows their names. Pure. */
import { basename, dirname } from "node:path";
import type { Environment } from "#config/paths.ts";
import { hasReference, withoutExportPrefix } from "#model/applied.ts";
import { markableTextsOf, type MarkedSettings, type WithMarks, marksAt } from "#model/secret/credential-marks.ts";
import { credentialsOf, findInCommands, occurrencesOf } from "#model/secret/credentials.ts";
import { findInVariable, type FoundCredential } from "#model/secret/find-credentials.ts";
import { isOrdinary } from "#model/secret/ordinary-words.ts";

export interface Interpolation {
  /** A file can name these variables. */
  readonly environment: Environment;
  /** Replaces the references in a text. */
  readonly expand: (written: string) => string;
  /** The table has these texts, with their references. The keys are those of marks. Variables of env files are missing. */
  readonly written: ReadonlyMap<string, string>;
}

const REFERENCE = /(?<!\$)\$\{(env|file):([^}]*)\}/g;
const credentialsByEnvironment = new WeakMap<Environment, readonly string[]>();

/** It leaves out what the cluster finds by itself, so most tables have no marks. @throws errors of `marksAt` */
export function markCredentials(settings: MarkedSettings, interpolation: Interpolation): WithMarks {
  // A value can also have passed through another variable, or through an env file.
  const indirect = credentialsByEnvironment.getOrInsertComputed(interpolation.environment, distinctiveValuesOf);
  const candidates = [...markableTextsOf(settings)].flatMap(([key, text]) => {
    const written = interpolation.written.get(key);
    const isLiteral = written === undefined ? !key.startsWith("environment.") : !hasReference(written);
    if (isLiteral) return [];
    const direct = findReferenced(written ?? "", interpolation.expand);
    return [...direct, ...indirect.flatMap((value) => occurrencesOf(value, text))].map((found) => ({
      ...found,
      key,
      text,
    }));
  });
  if (candidates.length === 0) return {};
  const known = new Set(Object.values(credentialsOf({ ...settings, files: [] })).flat());
  const inCommands = findInCommands(settings);
  const needed = candidates.filter(({ key, value, start, end }) => {
    // Answers show commands without the variables, so each place in them counts.
    const found = inCommands.get(key);
    return found === undefined ? !known.has(value) : !found.some((each) => each.start <= start && end <= each.end);
  });
  return marksAt(needed);
}

/** An export puts `SECRET_` before the name of every variable, also of `NODE_ENV=production`. */
function findInSource(name: string, value: string): readonly FoundCredential[] {
  return findInVariable(withoutExportPrefix(name), value);
}

function distinctiveValuesOf(environment: Environment): readonly string[] {
  const found = Object.entries(environment).flatMap(([name, value = ""]) => findInSource(name, value));
  return [...new Set(found.map(({ value }) => value))].filter((value) => !isOrdinary(value));
}

function findReferenced(written: string, expand: Interpolation["expand"]): readonly FoundCredential[] {
  return [...written.matchAll(REFERENCE)].flatMap(({ 0: reference, 1: kind, 2: source = "", index }) => {
    const offset = expand(written.slice(0, index)).length;
    return findInSource(kind === "env" ? source : nameOfFile(source), expand(reference)).map(
      ({ value, start, end }) => ({ value, start: offset + start, end: offset + end }),
    );
  });
}

/** Both `db-password.txt` and `secrets/db` have a credential. */
function nameOfFile(path: string): string {
  return /^\.?secrets?$/i.test(basename(dirname(path))) ? "secret" : basename(path).replace(/(?<=.)\.txt$/i, "");
}
