/** Decides which values of changed variables a plan shows. Plans end up in logs, so a doubtful value is hidden. Pure. */
import type { VmDeclaration } from "#gen/api/blixard/v1/apply_pb.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";

const SECRET_NAME =
  /pass|pw|secret|token|key|cred|auth|salt|seed|pin|otp|code|priv|sign|hash|cookie|session|licen[sc]e/i;
const VERSION_OR_NUMBER = /^v?\d{1,5}(?:\.\d{1,5}){0,2}(?:-?(?:alpha|beta|rc)\.?\d{0,3}|ms|[smhd]|[KMG]i?B?)?$/;
/** Any other word could be a password. */
const COMMON_WORD =
  /^(?:true|false|yes|no|on|off|trace|debug|info|warn|warning|error|development|staging|production)$/i;
const isPlain = (value: string): boolean => VERSION_OR_NUMBER.test(value) || COMMON_WORD.test(value);

/** @param author the caller, as `SecretReferences` names it */
export function describeVariables(intent: VmIntent, after: readonly string[], declared: VmDeclaration, author: string) {
  const old = byName(wantedSettings(intent).spec.environment);
  const next = byName(after);
  const variables = [...new Set([...old.keys(), ...next.keys()])].filter((name) => old.get(name) !== next.get(name));
  const references = intent.secretReferences;
  const shownVariables = variables.flatMap((name) => {
    const [before, value] = [old.get(name), next.get(name)];
    const isLiteral = declared.literalVariables.includes(name);
    if (value === undefined || !isLiteral || SECRET_NAME.test(name) || !isPlain(value)) return [];
    // The old value may also come from `vm update`, or from a text with a reference in it.
    const isOwn = references?.author === author && !Object.hasOwn(references.byField, `environment.${name}`);
    const isShown = before !== undefined && isOwn && isPlain(before);
    return [{ name, after: value, isNew: before === undefined, ...(isShown && { before }) }];
  });
  return { variables, shownVariables };
}

function byName(variables: readonly string[]): ReadonlyMap<string, string> {
  return new Map(variables.map((text) => [text.slice(0, text.indexOf("=")), text.slice(text.indexOf("=") + 1)]));
}
