/** Callers of the API, and what their roles and rights allow. Pure. */
import { BlixardError } from "#base/errors.ts";
import { projectNotFound } from "../not-found.ts";
import { DEFAULT_PROJECT, inProject } from "../project.ts";

export const userRoles = ["viewer", "operator", "admin"] as const;
/** Each role includes the permissions of the ones before it. */
export type UserRole = (typeof userRoles)[number];

/** These rights reach beyond a project or endanger its backups. Each names the cluster-wide role that includes it. */
const rightRules = {
  "host-bridges": { role: "operator", what: "connect to bridges of hosts" },
  "host-ports": { role: "operator", what: "use ports and addresses of hosts" },
  "host-names": { role: "operator", what: "take host names for routes and certificates" },
  "private-ranges": { role: "operator", what: "let guests reach private ranges of addresses" },
  "nested-guests": { role: "admin", what: "let guests run guests of their own" },
  "backup-targets": { role: "admin", what: "name folders of hosts and addresses for backups" },
  "delete-backups": { role: "admin", what: "delete backups" },
  nodes: { role: "admin", what: "manage nodes" },
} as const;
export type Right = keyof typeof rightRules;
export const allRights = Object.keys(rightRules) as readonly Right[];

/** Roles and rights of a user. */
export interface Grants {
  /** The role in the whole cluster, and so in every project. */
  readonly role: UserRole | undefined;
  /** The roles in single projects. Absent: none. */
  readonly projects?: ReadonlyMap<string, UserRole> | undefined;
  /** Absent: none. */
  readonly rights?: readonly Right[] | undefined;
}

export type Principal =
  /** Anyone who can open the node's Unix socket or read its token. Has the permissions of an admin on that node. */
  | { readonly kind: "owner" }
  | ({ readonly kind: "user"; readonly name: string } & Grants)
  /** Another node of the cluster. It has no role of a user. Absent `isServer`: it is an agent. */
  | { readonly kind: "node"; readonly nodeId: string; readonly isServer?: boolean }
  | { readonly kind: "anonymous" };

/** Requirement of a method: none, at least a user's role, any node, or a server. */
export type RequiredRole = "public" | UserRole | "node" | "server";

export function isUserRole(required: RequiredRole): required is UserRole {
  return userRoles.some((role) => role === required);
}

/** The caller of a method must have its role in one of these scopes. `MethodScope` in the API describes them. */
export type Scope = "project" | "any-project" | "nodes" | "cluster";

/** Decides before the request is read. With the scope `project`, `requireRole` must follow. */
export function mayCall(principal: Principal, required: RequiredRole, scope: Scope = "cluster"): boolean {
  if (required === "public") return true;
  if (required === "node") return principal.kind === "node";
  if (required === "server") return principal.kind === "node" && principal.isServer === true;
  if (hasRole(principal, required)) return true;
  if (scope === "cluster") return false;
  if (scope === "nodes") return hasRight(principal, "nodes");
  return ownProjects(principal).some((project) => hasRole(principal, required, project));
}

/** @param project default: in the whole cluster */
export function hasRole(principal: Principal, required: UserRole, project?: string): boolean {
  if (principal.kind !== "user") return principal.kind === "owner";
  const roles = [principal.role, project === undefined ? undefined : principal.projects?.get(project)];
  return roles.some((role) => role !== undefined && userRoles.indexOf(role) >= userRoles.indexOf(required));
}

export function maySee(principal: Principal, project: string): boolean {
  return hasRole(principal, "viewer", project);
}

/** @throws BlixardError OBJECT_NOT_FOUND if the caller may not see the project, PERMISSION_DENIED */
export function requireRole(principal: Principal, required: UserRole, project: string): void {
  if (hasRole(principal, required, project)) return;
  if (!maySee(principal, project)) throw projectNotFound(project);
  const message = `${describePrincipal(principal)} may not make this call${inProject(project)}`;
  throw new BlixardError("PERMISSION_DENIED", message, {
    hint: `Only callers with the role ${required} may make this call. An admin can change your role: \`blixard access create NAME --role ROLE --project ${project}\`.`,
  });
}

export function hasRight(principal: Principal, right: Right): boolean {
  const isGranted = principal.kind === "user" && principal.rights?.includes(right) === true;
  return isGranted || hasRole(principal, rightRules[right].role);
}

/** @param field of the request, which needs the right. @throws BlixardError PERMISSION_DENIED */
export function requireRight(
  principal: Principal,
  right: Right,
  field: string,
  what: string = rightRules[right].what,
): void {
  if (hasRight(principal, right)) return;
  const why = right === "delete-backups" ? "Backups must outlast a stolen login" : "All projects share the hosts";
  throw new BlixardError("PERMISSION_DENIED", `${describePrincipal(principal)} may not ${what}`, {
    field,
    hint: `${why}, so this needs the right ${right}. An admin can give it: \`blixard access create NAME --role ROLE --project PROJECT --allow ${right}\`.`,
  });
}

/** The projects in which the caller has a role of their own, sorted. */
export function ownProjects(principal: Principal): readonly string[] {
  return principal.kind === "user" ? [...(principal.projects?.keys() ?? [])].toSorted() : [];
}

/** The project of a request that names none. Undefined: the caller has several, and must choose. */
export function defaultProjectOf(principal: Principal): string | undefined {
  if (maySee(principal, DEFAULT_PROJECT)) return DEFAULT_PROJECT;
  const projects = ownProjects(principal);
  return projects.length === 1 ? projects[0] : undefined;
}

/** A list or a watch asks for these projects. The caller's role in `project` was checked. */
export interface ProjectSelection {
  readonly project: string;
  readonly allProjects: boolean;
}

/** Returns a filter that accepts the projects whose objects belong in the list. */
export function selectProjects(principal: Principal, selection: ProjectSelection): (project: string) => boolean {
  return (project) => (selection.allProjects ? maySee(principal, project) : project === selection.project);
}

/** Names a caller for messages and the audit log: `user alice`, `node node-2`, `owner`. */
export function describePrincipal(principal: Principal): string {
  switch (principal.kind) {
    case "user":
      return `user ${principal.name}`;
    case "node":
      return `node ${principal.nodeId}`;
    case "owner":
    case "anonymous":
      return principal.kind;
  }
}

/** `admin`, or `operator in shop, viewer in blog`. */
export function describeGrants({ role, projects = new Map<string, UserRole>() }: Grants): string {
  const inProjects = [...projects.keys()].toSorted().map((project) => `${projects.get(project)} in ${project}`);
  return [role ?? [], inProjects].flat().join(", ");
}
