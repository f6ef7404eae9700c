/** Makes findings from what the declaration of a kind says about an object. Pure. */
import { type Kind, type KindMessage, nounOf, type ObjectOf } from "#kinds/kind.ts";
import { objectPath } from "#view/paths.ts";
import { capitalized, type Finding, grace, NAMED, type ProblemKind, sentences } from "./finding.ts";

export function about(kind: Pick<Kind, "name" | "plural">, { metadata }: ObjectOf, problem: ProblemKind) {
  const { project, name } = metadata;
  return { kind: problem, project, subject: { kind: kind.name, name }, path: objectPath(kind, name) };
}

/** Returns one finding for all warnings of the object, or none. So a new kind has problems without any code here. */
export function findWarnings<T extends KindMessage>(
  kind: Kind<T>,
  object: ObjectOf<T>,
  warnings: readonly string[] = kind.warnings?.(object) ?? [],
): readonly Finding[] {
  if (warnings.length === 0) return [];
  const { name } = object.metadata;
  const isFailing = kind.isFailing?.(object) === true;
  const noun = capitalized(nounOf(kind.name));
  const hiddenCount = warnings.length - NAMED;
  return [
    {
      ...about(kind, object, "unhealthy"),
      severity: isFailing ? "failure" : "warning",
      title: `${noun} ${name} ${isFailing ? "is failing" : "needs attention"}`,
      reason: sentences(...warnings.slice(0, NAMED), hiddenCount > 0 && `It has ${hiddenCount} more`),
      advice: `\`blixard ${nounOf(kind.name)} get ${name}\` shows its state.`,
      graceMs: isFailing ? grace.outageMs : grace.usualMs,
    },
  ];
}
