/** Reads from each method's definition who may call it and what is recorded. */
import { getOption, type DescMethod } from "@bufbuild/protobuf";
import { CallerRole, MethodScope, rules as rulesOption } from "#gen/api/blixard/v1/method_rules_pb.ts";
import type { RequiredRole, Scope } from "#model/access/principal.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";

export interface CallRules {
  readonly requiredRole: RequiredRole;
  readonly scope: Scope;
  /** Nodes may call it, although they have no role. */
  readonly isOpenToNodes: boolean;
  /** The request itself has the caller's credential, such as the token of a login. */
  readonly carriesCredential: boolean;
  /** The request has a field `project`. */
  readonly namesProject: boolean;
  readonly audited: boolean;
  readonly traced: boolean;
  /** It may take as long as an upload. */
  readonly slow: boolean;
  /** Each call has its effect again, even one that fails. */
  readonly unrepeatable: boolean;
}

const roleCodec = createEnumCodec(CallerRole);

const scopes: Readonly<Record<number, Scope>> = {
  [MethodScope.CLUSTER]: "cluster",
  [MethodScope.ANY_PROJECT]: "any-project",
  [MethodScope.NODES]: "nodes",
};

/** These rules apply to unknown methods, and to services that others define. */
export const foreignRules: CallRules = {
  requiredRole: "viewer",
  scope: "any-project",
  isOpenToNodes: true,
  carriesCredential: false,
  namesProject: false,
  audited: false,
  traced: true,
  slow: false,
  unrepeatable: false,
};
/** Load balancers and service managers send no credentials. */
const PUBLIC_FOREIGN_SERVICES: ReadonlySet<string> = new Set(["grpc.health.v1.Health"]);

/** If one of our methods declares no role, only servers may call it. A test detects this. */
export function rulesOf(method: DescMethod): CallRules {
  const service = method.parent.typeName;
  if (!service.startsWith("blixard.")) {
    return PUBLIC_FOREIGN_SERVICES.has(service) ? { ...foreignRules, requiredRole: "public" } : foreignRules;
  }
  const { role, scope, audited, untraced, slow, unrepeatable, openToNodes } = getOption(method, rulesOption);
  const namesProject = method.input.fields.some(({ name }) => name === "project");
  return {
    requiredRole: roleCodec.fromWire(role) ?? "server",
    isOpenToNodes: openToNodes,
    carriesCredential: role === CallerRole.PUBLIC,
    scope: scopes[scope] ?? (namesProject ? "project" : "cluster"),
    namesProject,
    audited,
    traced: !untraced,
    slow,
    unrepeatable,
  };
}

/** @param isForwarded a server answers the call, and checks its caller. Calls of nodes are refused here instead */
export function rulesOnNode(method: DescMethod, isForwarded: boolean): CallRules {
  const rules = rulesOf(method);
  return isForwarded && rules.requiredRole !== "node" ? { ...rules, requiredRole: "public", audited: false } : rules;
}
