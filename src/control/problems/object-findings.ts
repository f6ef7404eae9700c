/** Makes findings from what the declaration of a kind says about an object. Pure. */
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import type { Job } from "#gen/api/blixard/v1/job_pb.ts";
import { type Kind, type KindMessage, nounOf, type ObjectOf } from "#kinds/kind.ts";
import { labelsOfVms } from "#kinds/vm-settings.ts";
import type { StoreView } from "#store/cache/store-view.ts";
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

/** Returns the groups or jobs whose VMs are in the network of a service or a rule, also if they have none now. */
export function ownersIn<T extends Group | Job>(
  view: StoreView,
  kind: Kind<T>,
  { metadata: { project }, spec }: ObjectOf & { readonly spec: { readonly network: string } },
): readonly { readonly owner: ObjectOf<T>; readonly labels: Readonly<Record<string, string>> }[] {
  return Array.from(view.objects(kind, { project })).flatMap((owner) => {
    const network = owner.spec.vm?.network?.kind;
    const isInside = network?.case === "private" && network.value.network === spec.network;
    return isInside ? { owner, labels: labelsOfVms(kind, owner) } : [];
  });
}
