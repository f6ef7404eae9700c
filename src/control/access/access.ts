/**
 * Manages tokens and users.
 *
 *   createToken ─► token ─► login (logins.ts) ─► users/<name> with the laptop's key, and a certificate for it
 *   createUser  ─► user with a role and a token for that name
 *   createUser with a credential ─► the same, but the token is used at once, for a key that is never renewed
 *   revokeUser  ─► no user: certificates for that name count for nothing from then on
 */
import {
  accessLimits,
  type AccessToken,
  addKey,
  DEFAULT_TOKEN_LIFETIME_MS,
  grantRole,
  type TokenRole,
  type User,
} from "#model/access/access.ts";
import type { Authority } from "#model/access/authority.ts";
import { BlixardError } from "#base/errors.ts";
import { describe, invalid, parseNodeId, parseUserName } from "#model/names.ts";
import { allRights, describeGrants, type Grants, type UserRole, userRoles } from "#model/access/principal.ts";
import { formatDuration } from "#base/quantity.ts";
import type { Secret } from "#base/secret.ts";
import { projectNotFound } from "#model/not-found.ts";
import { parseProjectName } from "#model/project.ts";
import type { TokenAnswer } from "#store/records/codecs.ts";
import { type AccessRepository, tokenNotFound } from "#store/repositories/access-repository.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import type { RecordChange } from "#store/writes/transaction-parts.ts";
import type { IssuedCertificate } from "#trust/certificate-renewer.ts";
import {
  deriveJoinToken,
  fingerprintOfAuthority,
  formatJoinToken,
  hashTokenSecret,
  type JoinToken,
  newTokenId,
} from "#trust/join-token.ts";
import { type CredentialInput, readCredentialRequest } from "./credential-request.ts";
import { checkUserCount, createLogins, type Logins, type LoginsOptions } from "./logins.ts";
import { beginOperation, type OperationSource, type RequestOptions } from "../request.ts";

export interface CreateTokenInput {
  /** `node` for a machine, otherwise the role of a person. */
  readonly role: TokenRole;
  /** Bars the node from the consensus. */
  readonly neverServer?: boolean | undefined;
  /** The role applies only to these projects. Default: to the whole cluster. */
  readonly projects?: readonly string[] | undefined;
  readonly rights?: readonly string[] | undefined;
  /** A node, or a user with this role. Default: a new user or node. */
  readonly name?: string | undefined;
  /** Default: one hour. */
  readonly lifetimeMs?: number | undefined;
}

export interface CreateUserInput extends CreateTokenInput {
  readonly name: string;
  readonly role: UserRole;
  readonly credential?: CredentialInput | undefined;
}

export interface CreatedUser extends CreatedToken {
  readonly user: User;
  readonly revision: bigint;
  /** It is there if the request has asked for one. The token is then used up. */
  readonly credential?: IssuedCertificate | undefined;
}

export interface CreatedToken {
  /** Only a hash of the secret is stored. */
  readonly text: Secret;
  readonly token: AccessToken;
}

export interface Access extends Logins {
  /** @throws BlixardError INVALID_ARGUMENT, USER_NOT_FOUND, TOO_MANY_REQUESTS, STORE_* */
  createToken(input: CreateTokenInput, options?: RequestOptions): Promise<CreatedToken>;
  listTokens(options?: CallOptions): Promise<readonly AccessToken[]>;
  /** @throws BlixardError TOKEN_NOT_FOUND, STORE_* */
  revokeToken(id: string, options?: RequestOptions): Promise<void>;

  /**
   * Creates a user or changes the role of an existing one. Returns a token for one more device.
   * @throws BlixardError INVALID_ARGUMENT, TOO_MANY_REQUESTS, STORE_*
   */
  createUser(input: CreateUserInput, options?: RequestOptions): Promise<CreatedUser>;
  listUsers(): readonly User[];
  /**
   * With `projects`, removes only the roles in them. A user without any role is removed.
   * @throws BlixardError USER_NOT_FOUND, INVALID_ARGUMENT, STORE_*
   */
  revokeUser(name: string, options?: RequestOptions & Pick<CreateTokenInput, "projects">): Promise<bigint>;
}

export interface AccessOptions extends LoginsOptions, Omit<OperationSource, "clock"> {
  /** The authority by which callers of this node recognize the cluster. */
  readonly authorityFingerprint: () => string;
  /**
   * Returns the fingerprint of the key in this node's certificate. Tokens name it while a removed server can sign with
   * the authority.
   */
  readonly serverFingerprint: () => string;
}

export function createAccess(accessOptions: AccessOptions): Access {
  const { repository, cache, clock } = accessOptions;

  /** A token neither creates nor changes the user that it names. */
  async function requireUser(input: CreateTokenInput, options?: CallOptions): Promise<undefined> {
    const { role, name } = input;
    if (role === "node" || name === undefined) return;
    const { projects = [], rights = [] } = parseScope(input);
    const scope = [...projects.map((each) => ` --project ${each}`), ...rights.map((each) => ` --allow ${each}`)];
    const user = await repository.user(name, options);
    const hint = `Use \`blixard access create ${name} --role ${role}${scope.join("")}\` instead: it also prints a token.`;
    if (user === undefined)
      throw new BlixardError("USER_NOT_FOUND", `there is no user ${name}`, { field: "name", hint });
    const { value } = user;
    const roles = projects.length === 0 ? [value.role] : projects.map((each) => value.projects?.get(each));
    if (roles.every((each) => each === role) && rights.every((right) => value.rights?.includes(right))) return;
    throw invalid("role", `the role of user ${name} is ${describeGrants(value)}`, hint);
  }

  return {
    ...createLogins(accessOptions),
    createToken: (input, request) =>
      writeToken(accessOptions, "create a token", input, () => requireUser(input, request), request),
    listTokens: async (options) => {
      const tokens = await repository.tokens({ ...options, limit: accessLimits.tokens });
      return tokens.filter(({ expireTimeMs }) => expireTimeMs > clock.now());
    },
    async revokeToken(id, request) {
      if (!/^[0-9a-f]{1,64}$/.test(id)) throw tokenNotFound(id);
      const operation = beginOperation(accessOptions, request?.operationId, "revoke token", { id });
      await repository.deleteToken(operation, id, request);
    },

    createUser: (input, request) => createUser(accessOptions, input, request),
    listUsers: () => [...cache.snapshot().users.values()].toSorted((left, right) => (left.name < right.name ? -1 : 1)),
    async revokeUser(reference, request) {
      const name = parseUserName(reference);
      const { projects } = parseScope({ role: "viewer", projects: request?.projects });
      const operation = beginOperation(accessOptions, request?.operationId, "revoke user", { name, projects });
      const plan = (user: User): User | undefined =>
        projects === undefined ? undefined : withoutProjects(user, projects);
      return repository.revokeUser(operation, name, plan, request);
    },
  };
}

async function createUser(
  accessOptions: AccessOptions,
  input: CreateUserInput,
  request?: RequestOptions,
): Promise<CreatedUser> {
  const { repository, cache, issuer } = accessOptions;
  const name = parseUserName(input.name);
  const { role } = input;
  if (!userRoles.includes(role)) throw invalid("role", "the role is missing", `Use one of ${userRoles.join(", ")}.`);
  const asked = input.credential && (await readCredentialRequest(accessOptions, input.credential, request));
  const planUser = async (createTimeMs: number): Promise<RecordChange<User>> => {
    const previous = await repository.user(name, request);
    if (previous === undefined) checkUserCount(cache);
    const grants = grantRole(previous?.value, role, parseScope(input));
    checkProjectCount(grants.projects?.size ?? 0);
    const earlier = previous?.value.keys ?? [];
    const keys = asked === undefined ? earlier : addKey(earlier, asked.key);
    return { previous, next: withGrants({ createTimeMs, ...previous?.value, keys, name, role }, grants) };
  };
  const token = { ...input, name, usedByKey: asked?.key.fingerprint };
  const created = await writeToken(accessOptions, `create user ${name}`, token, planUser, request);
  const { user } = created;
  if (user === undefined) throw new Error("a user was created, and the answer has none");
  if (asked === undefined) return { ...created, user };
  // A repeated request gets the expiry of the first one.
  const key = user.keys.find(({ fingerprint }) => fingerprint === asked.key.fingerprint) ?? asked.key;
  return { ...created, user, credential: await issuer.forUser({ ...asked, key }, name, request) };
}

/** `planUser`: determines the user that the token is for, if the user is written with it. */
async function writeToken(
  accessOptions: AccessOptions,
  what: string,
  input: CreateTokenInput & { readonly usedByKey?: string | undefined },
  planUser: (nowMs: number) => Promise<RecordChange<User> | undefined>,
  request?: RequestOptions,
): Promise<TokenAnswer & CreatedToken & { readonly revision: bigint }> {
  const { repository, issuer, cache, authorityFingerprint } = accessOptions;
  const { role, name, usedByKey } = input;
  const scope = parseScope(input);
  const lifetimeMs = checkLifetime(input.lifetimeMs ?? DEFAULT_TOKEN_LIFETIME_MS);
  const { nodes: authorities, replacement, removedServers } = await issuer.authorities(request);
  // Its secret would follow from the key of the old authority.
  if (replacement !== undefined) {
    const message = "no token is created while the certificate authorities are being replaced";
    const hint = "Try again afterwards. `blixard cluster authorities` shows the progress.";
    throw new BlixardError("REPLACEMENT_IN_PROGRESS", message, { hint });
  }
  const known = authorityFingerprint();
  const authority = authorities.find((each) => fingerprintOfAuthority(each) === known) ?? authorities[0];
  if (authority === undefined) throw new Error("the cluster has no certificate authority");
  const id = newTokenId();
  const content = { role, name, lifetimeMs, ...scope, ...(usedByKey !== undefined && { usedByKey }) };
  const operation = beginOperation(accessOptions, request?.operationId, what, content);
  const createTimeMs = operation.timeMs;
  const token: AccessToken = {
    id,
    secretHash: hashTokenSecret(deriveJoinToken(authority, id).secret),
    role,
    ...scope,
    name: name === undefined ? undefined : role === "node" ? parseNodeId(name, "name") : parseUserName(name),
    createTimeMs,
    expireTimeMs: createTimeMs + lifetimeMs,
    use: usedByKey === undefined ? undefined : { timeMs: createTimeMs, name: name ?? "", keyFingerprint: usedByKey },
  };
  const plan = async (): Promise<RecordChange<User> | undefined> => {
    await checkTokenCount(repository, request);
    const missing = scope.projects?.find((project) => !projectDirectoryOf(cache.snapshot()).has(project));
    if (missing !== undefined) throw projectNotFound(missing);
    return planUser(createTimeMs);
  };
  const { answer, revision } = await repository.createToken({ operation, what, token, plan }, request);
  const named = removedServers.length === 0 ? {} : { authorityFingerprint: accessOptions.serverFingerprint() };
  return { ...answer, revision, text: formatJoinToken({ ...textOf(answer.token, authorities), ...named }) };
}

async function checkTokenCount(repository: AccessRepository, options?: CallOptions): Promise<void> {
  const existing = await repository.tokens({ ...options, limit: accessLimits.tokens });
  if (existing.length < accessLimits.tokens) return;
  throw new BlixardError("TOO_MANY_REQUESTS", `there are ${existing.length} tokens already`, {
    hint: "Revoke tokens that are no longer needed, or wait until they expire; `blixard cluster token list` shows them.",
  });
}

/** Leaves out what is empty. @throws BlixardError INVALID_ARGUMENT */
function parseScope(input: CreateTokenInput): Pick<AccessToken, "projects" | "rights" | "neverServer"> {
  const { role, projects = [], rights = [], neverServer = false } = input;
  if (projects.length + rights.length > 0 && role === "node") {
    throw invalid("role", "projects and rights need the role of a user", `Use one of ${userRoles.join(", ")}.`);
  }
  if (neverServer && role !== "node") {
    throw invalid("neverServer", "only a machine can be kept from becoming a server", "Use the role node.");
  }
  checkProjectCount(projects.length);
  const unknown = rights.find((right) => !allRights.some((each) => each === right));
  if (unknown !== undefined)
    throw invalid("rights", `${describe(unknown)} is not a right`, `Use ${allRights.join(", ")}.`);
  const names = new Set(projects.map((project) => parseProjectName(project, "projects")));
  return {
    ...(neverServer ? { neverServer } : {}),
    ...(names.size === 0 ? {} : { projects: [...names].toSorted() }),
    ...(rights.length === 0 ? {} : { rights: allRights.filter((right) => rights.includes(right)) }),
  };
}

function checkProjectCount(count: number): void {
  if (count <= accessLimits.projects) return;
  const hint = `Use at most ${accessLimits.projects}, or a role in the whole cluster.`;
  throw invalid("projects", `${count} projects are too many for one user`, hint);
}

function withGrants({ projects: _projects, rights: _rights, ...user }: User, grants: Grants): User {
  return { ...user, ...grants };
}

/** Undefined if no role remains. */
function withoutProjects(user: User, projects: readonly string[]): User | undefined {
  const missing = projects.find((project) => user.projects?.has(project) !== true);
  if (missing !== undefined) {
    const message = `user ${user.name} has no role of their own in project ${missing}, but is ${describeGrants(user)}`;
    throw invalid("projects", message, "To remove the user, leave out the project.");
  }
  const rest = new Map([...(user.projects ?? [])].filter(([project]) => !projects.includes(project)));
  return rest.size === 0 ? undefined : { ...user, projects: rest };
}

/** A repeated request gets the text of the first token. */
function textOf({ id, secretHash }: AccessToken, authorities: readonly Authority[]): JoinToken {
  const tokens = authorities.map((authority) => deriveJoinToken(authority, id));
  const token = tokens.find(({ secret }) => hashTokenSecret(secret) === secretHash);
  if (token !== undefined) return token;
  throw new BlixardError("TOKEN_NOT_FOUND", `the text of token ${id} is no longer known`, {
    hint: "Create another token with a new operation id.",
  });
}

function checkLifetime(lifetimeMs: number): number {
  const { minimumTokenLifetimeMs: minimum, maximumTokenLifetimeMs: maximum } = accessLimits;
  if (lifetimeMs >= minimum && lifetimeMs <= maximum) return lifetimeMs;
  throw invalid(
    "lifetime",
    `${formatDuration(lifetimeMs)} is not a lifetime for a token`,
    `Use ${formatDuration(minimum)} to ${formatDuration(maximum)}.`,
  );
}
