/**
 * Plans and exports show a variable only if a file has had it without a reference, and it has no credential. Every other
 * one may be a secret. Pure.
 *
 * An object remembers these variables by their digests, not by their names. So a value that comes in any other way, such
 * as an update, an undo or a restore, is hidden without further rules.
 *
 * A guess from names and values is not enough, because it misses some passwords.
 */
import { create } from "@bufbuild/protobuf";
import { ValueSourcesSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { describePrincipal, type Principal } from "#model/access/principal.ts";
import { parseSecretReferences, type ValueSources } from "#model/applied.ts";
import { keyOfPair } from "#model/names.ts";
import { hasCredential } from "#model/secret/credentials.ts";
import { commandTextsOf, type WithCommands } from "#model/command-texts.ts";
import { digestOf } from "../secret/shown-texts.ts";
import type { DeclaredObject } from "./steps.ts";

interface Variables {
  /** `NAME=value` each. */
  readonly environment: readonly string[];
  readonly sources: ValueSources | undefined;
}

const MAXIMUM_HIDDEN_TEXTS = 256;

/**
 * @param earlier a release may go back to the commands of earlier files, so their texts stay hidden
 * @throws BlixardError INVALID_ARGUMENT
 */
export function sourcesOf(
  author: Principal,
  { declaration, earlier: wayBack }: DeclaredObject,
  settings: WithCommands & Pick<Variables, "environment">,
  earlier: ValueSources | undefined,
) {
  const literal = new Set(declaration.literalVariables);
  const texts = commandTextsOf(settings);
  const hidden = declaration.hiddenTexts.flatMap((key) => texts.get(key) ?? []).map(digestOf);
  const former = new Set(earlier?.hiddenTexts).difference(new Set(texts.values().map(digestOf)));
  if (wayBack !== undefined) {
    const sources = wayBack.valueSources ?? create(ValueSourcesSchema);
    const hiddenTexts = new Set([...sources.hiddenTexts, ...former.values().take(MAXIMUM_HIDDEN_TEXTS)]);
    return { ...sources, hiddenTexts: [...hiddenTexts] };
  }
  return create(ValueSourcesSchema, {
    author: describePrincipal(author),
    after: declaration.after,
    references: parseSecretReferences(declaration.secretReferences),
    plainVariables: settings.environment.filter((variable) => literal.has(keyOfPair(variable))).map(digestOf),
    hiddenTexts: [...new Set(hidden), ...former.values().take(MAXIMUM_HIDDEN_TEXTS)],
  });
}

export function isPlain(variable: string, sources: ValueSources | undefined): boolean {
  return sources?.plainVariables.includes(digestOf(variable)) === true && !hasCredential(variable);
}

/** Returns the `VariableChange`s. */
export function changedVariables(before: Variables, after: Variables) {
  const byName = ({ environment }: Variables) => new Map(environment.map((each) => [keyOfPair(each), each]));
  const [old, next] = [byName(before), byName(after)];
  const names = [...new Set([...old.keys(), ...next.keys()])]
    .toSorted()
    .filter((name) => old.get(name) !== next.get(name));
  return names.map((name) => ({ name, before: show(old.get(name), before), after: show(next.get(name), after) }));
}

function show(variable: string | undefined, { sources }: Variables) {
  if (variable === undefined) return undefined;
  return isPlain(variable, sources) ? { text: variable.slice(variable.indexOf("=") + 1) } : { hidden: true };
}
