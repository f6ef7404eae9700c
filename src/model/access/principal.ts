/** Callers of the API, and the methods that a role allows. Pure. */

export const userRoles = ["viewer", "operator", "admin"] as const;
/** Each role includes the permissions of the ones before it. */
export type UserRole = (typeof userRoles)[number];

export type Principal =
  /** Anyone who can open the node's Unix socket or read its token. Has the permissions of an admin. */
  | { readonly kind: "owner" }
  | { readonly kind: "user"; readonly name: string; readonly role: UserRole }
  /** Another node of the cluster. Has the permissions of an admin, because it forwards calls of its own callers. */
  | { readonly kind: "node"; readonly nodeId: string }
  | { readonly kind: "anonymous" };

/** Requirement of a method: none, at least a user's role, or a node. */
export type RequiredRole = "public" | UserRole | "node";

export function mayCall(principal: Principal, required: RequiredRole): boolean {
  if (required === "public") return true;
  if (required === "node") return principal.kind === "node";
  switch (principal.kind) {
    case "anonymous":
      return false;
    case "user":
      return userRoles.indexOf(principal.role) >= userRoles.indexOf(required);
    case "owner":
    case "node":
      return true;
  }
}

/** For messages and the audit log: `user alice`, `node node-2`, `owner`. */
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
