/** Access to the cluster: users with a role, nodes, and the tokens with which both get their certificates. */
import type { HeldTrust } from "../cluster/held-trust.ts";
import { type Grants, type Right, type UserRole, userRoles } from "./principal.ts";

export const tokenRoles = ["node", ...userRoles] as const;
export type TokenRole = (typeof tokenRoles)[number];

export interface AccessToken {
  readonly id: string;
  /** SHA-256, base64url. Only the holder knows the secret itself. */
  readonly secretHash: string;
  /** A token is for a machine or for a person, never for both. */
  readonly role: TokenRole;
  /** Its node is barred from the consensus. Absent: it is not. */
  readonly neverServer?: boolean | undefined;
  /** The role applies only to these projects. Absent: to the whole cluster. */
  readonly projects?: readonly string[] | undefined;
  /** Absent: none. */
  readonly rights?: readonly Right[] | undefined;
  /** The node or user that the token is for. Undefined: a new one, named at the first use. */
  readonly name: string | undefined;
  readonly createTimeMs: number;
  readonly expireTimeMs: number;
  /** Kept until the token expires, so that a request whose response was lost can be repeated. */
  readonly use: TokenUse | undefined;
}

export type TokenHolder = "node" | "user";

export interface TokenUse {
  readonly timeMs: number;
  /** Name of the node or user that got the certificate. */
  readonly name: string;
  /** The fingerprint of the certified public key. */
  readonly keyFingerprint: string;
}

/** A public key with a certificate. Certificates for other keys are refused, whatever they contain. */
export interface CertifiedKey {
  readonly fingerprint: string;
  /** The key's certificate expires at this time. */
  readonly expireTimeMs: number;
  /** `AuthorityState.generation` when its certificate was signed. Absent: 0. */
  readonly generation?: number | undefined;
  /** The key is in a credential, which cannot store a new certificate. So this record never changes. Absent: false. */
  readonly isCredential?: boolean | undefined;
}

export interface User extends Grants {
  readonly name: string;
  readonly createTimeMs: number;
  /** Each device has one key, and the newest comes last. */
  readonly keys: readonly CertifiedKey[];
}

export interface NodeKeys {
  readonly nodeId: string;
  /** When it exchanged its token, by the clock of a server. */
  readonly joinTimeMs: number;
  /** The keys are refused, because the node is being removed while it still answers. Absent: they are accepted. */
  readonly isRevoked?: boolean | undefined;
  /** Newest last. The previous one stays until its certificate expires. */
  readonly keys: readonly CertifiedKey[];
  /** The node and its member reported these two during the last replacement of the authorities. */
  readonly trust?: HeldTrust | undefined;
  readonly memberTrust?: HeldTrust | undefined;
}

export const accessLimits = {
  tokens: 1_000,
  users: 10_000,
  /** Maximum number of projects in which one user has a role. Each adds up to three keys to a transaction. */
  projects: 32,
  /** Maximum number of keys per user or node. The oldest is removed first. */
  keys: 16,
  /** Maximum number of keys that a node without a store remembers, and asks a server about at once. */
  checkedKeys: 2_048,
  minimumTokenLifetimeMs: 60_000,
  maximumTokenLifetimeMs: 30 * 24 * 3_600_000,
} as const;

export const DEFAULT_TOKEN_LIFETIME_MS = 3_600_000;

/** An accepted key belongs to a node, to a server, or to a user with these grants. */
export type KeyAccess = "node" | "server" | Grants;

/** Returns only the roles and rights, without empty parts, so that equal grants compare as equal. */
export function grantsOf({ role, projects, rights }: Grants): Grants {
  return { role, ...(projects?.size ? { projects } : {}), ...(rights?.length ? { rights } : {}) };
}

/**
 * Gives a user the role in the projects, or without projects in the whole cluster. A role in projects replaces the one in
 * the whole cluster, which would otherwise show the user everything.
 */
export function grantRole(
  before: Grants | undefined,
  role: UserRole,
  { projects = [], rights }: Pick<AccessToken, "projects" | "rights">,
): Grants {
  const roles = new Map([...(before?.projects ?? []), ...projects.map((project) => [project, role] as const)]);
  return grantsOf(projects.length === 0 ? { role, rights } : { role: undefined, projects: roles, rights });
}

export function hasKey(holder: Pick<User | NodeKeys, "keys"> | undefined, fingerprint: string): boolean {
  return holder?.keys.some((key) => key.fingerprint === fingerprint) === true;
}

export function validKeys(holder: Pick<User | NodeKeys, "keys"> | undefined, nowMs: number): readonly CertifiedKey[] {
  return holder?.keys.filter(({ expireTimeMs }) => expireTimeMs > nowMs) ?? [];
}

/** Keys that seem to have expired stay until their room is needed, so a wrong clock ends no login of another device. */
export function addKey(keys: readonly CertifiedKey[], key: CertifiedKey): readonly CertifiedKey[] {
  return [...keys.filter(({ fingerprint }) => fingerprint !== key.fingerprint), key].slice(-accessLimits.keys);
}
