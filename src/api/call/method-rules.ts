/** Reads from each method's definition who may call it and what is recorded. */
import { getOption, type DescMethod } from "@bufbuild/protobuf";
import { CallerRole, rules as rulesOption } from "#gen/api/blixard/v1/method_rules_pb.ts";
import type { RequiredRole } from "#model/access/principal.ts";

export interface CallRules {
  readonly requiredRole: RequiredRole;
  readonly audited: boolean;
  readonly traced: boolean;
  /** It may take as long as an upload. */
  readonly slow: boolean;
}

const requiredRoles: Readonly<Record<number, RequiredRole>> = {
  [CallerRole.PUBLIC]: "public",
  [CallerRole.VIEWER]: "viewer",
  [CallerRole.OPERATOR]: "operator",
  [CallerRole.ADMIN]: "admin",
  [CallerRole.NODE]: "node",
};

/** For unknown methods, and services that others define. */
export const foreignRules: CallRules = { requiredRole: "viewer", audited: false, traced: true, slow: false };
/** Load balancers and service managers send no credentials. */
const PUBLIC_FOREIGN_SERVICES: ReadonlySet<string> = new Set(["grpc.health.v1.Health"]);

/** If one of our methods declares no role, only nodes may call it. A test detects this. */
export function rulesOf(method: DescMethod): CallRules {
  const service = method.parent.typeName;
  if (!service.startsWith("blixard.")) {
    return PUBLIC_FOREIGN_SERVICES.has(service) ? { ...foreignRules, requiredRole: "public" } : foreignRules;
  }
  const { role, audited, untraced, slow } = getOption(method, rulesOption);
  return { requiredRole: requiredRoles[role] ?? "node", audited, traced: !untraced, slow };
}
