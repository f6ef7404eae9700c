/**
 * Manages tokens and users.
 *
 *   createToken ─► token ─► login (logins.ts) ─► users/<name> with the laptop's key, and a certificate for it
 *   createUser  ─► user with a role and a token for that name
 *   revokeUser  ─► no user: certificates for that name count for nothing from then on
 */
import {
  accessLimits,
  type AccessToken,
  DEFAULT_TOKEN_LIFETIME_MS,
  type TokenRole,
  tokenRoles,
  type User,
} from "#model/access/access.ts";
import type { Authority } from "#model/access/authority.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid, parseNodeId, parseUserName } from "#model/names.ts";
import { type UserRole, userRoles } from "#model/access/principal.ts";
import { formatDuration } from "#base/quantity.ts";
import type { Secret } from "#base/secret.ts";
import {
  type AccessRepository,
  type RecordChange,
  type TokenCreated,
  tokenNotFound,
} from "#store/repositories/access-repository.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import {
  deriveJoinToken,
  fingerprintOfAuthority,
  formatJoinToken,
  hashTokenSecret,
  newTokenId,
} from "#trust/join-token.ts";
import type { CertificateIssuer } from "./certificate-issuer.ts";
import { checkUserCount, createLogins, type Logins } from "./logins.ts";
import { beginOperation, type OperationSource, type RequestOptions } from "../request.ts";

export interface CreateTokenInput {
  /** Default: valid for one node and one user. */
  readonly role?: TokenRole | undefined;
  /** A node, or a user with this role. Needs a role. Default: a new user or node. */
  readonly name?: string | undefined;
  /** Default: one hour. */
  readonly lifetimeMs?: number | undefined;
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
  createUser(
    input: CreateTokenInput & { readonly name: string; readonly role: UserRole },
    options?: RequestOptions,
  ): Promise<CreatedToken & { readonly user: User; readonly revision: bigint }>;
  listUsers(): readonly User[];
  /** @throws BlixardError USER_NOT_FOUND, STORE_* */
  revokeUser(name: string, options?: RequestOptions): Promise<bigint>;
}

export interface AccessOptions extends OperationSource {
  readonly repository: AccessRepository;
  readonly issuer: CertificateIssuer;
  readonly cache: Pick<WatchCache, "snapshot">;
  readonly clock: Clock;
  /** The authority by which callers of this node recognize the cluster. */
  readonly authorityFingerprint: () => string;
}

export function createAccess(accessOptions: AccessOptions): Access {
  const { repository, issuer, cache, clock, authorityFingerprint } = accessOptions;

  async function checkTokenCount(options?: CallOptions): Promise<void> {
    const existing = await repository.tokens({ ...options, limit: accessLimits.tokens });
    if (existing.length < accessLimits.tokens) return;
    throw new BlixardError("TOO_MANY_REQUESTS", `there are ${existing.length} tokens already`, {
      hint: "Revoke tokens that are no longer needed, or wait until they expire; `blixard cluster token list` shows them.",
    });
  }

  /** `planUser`: determines the user that the token is for, if the user is written with it. */
  async function writeToken(
    what: string,
    input: CreateTokenInput,
    planUser: (nowMs: number) => Promise<RecordChange<User> | undefined>,
    request?: RequestOptions,
  ): Promise<TokenCreated & { readonly text: Secret }> {
    const { role, name } = input;
    const lifetimeMs = checkLifetime(input.lifetimeMs ?? DEFAULT_TOKEN_LIFETIME_MS);
    const { nodes: authorities } = await issuer.authorities(request);
    const known = authorityFingerprint();
    const authority = authorities.find((each) => fingerprintOfAuthority(each) === known) ?? authorities[0];
    if (authority === undefined) throw new Error("the cluster has no certificate authority");
    const id = newTokenId();
    const operation = beginOperation(accessOptions, request?.operationId, what, { role, name, lifetimeMs });
    const createTimeMs = operation.timeMs;
    const token: AccessToken = {
      id,
      secretHash: hashTokenSecret(deriveJoinToken(authority, id).secret),
      role,
      name: name === undefined ? undefined : role === "node" ? parseNodeId(name, "name") : parseUserName(name),
      createTimeMs,
      expireTimeMs: createTimeMs + lifetimeMs,
      uses: { node: undefined, user: undefined },
    };
    const plan = async (): Promise<RecordChange<User> | undefined> => {
      await checkTokenCount(request);
      return planUser(createTimeMs);
    };
    const created = await repository.createToken({ operation, what, token, plan }, request);
    return { ...created, text: textOf(created.token, authorities) };
  }

  /** A token neither creates nor changes the user that it names. */
  async function requireUser(name: string, role: UserRole, options?: CallOptions): Promise<void> {
    const user = await repository.user(name, options);
    const hint = `Use \`blixard access create ${name} --role ${role}\` instead: it also prints a token.`;
    if (user === undefined)
      throw new BlixardError("USER_NOT_FOUND", `there is no user ${name}`, { field: "name", hint });
    if (user.value.role !== role) throw invalid("role", `the role of user ${name} is ${user.value.role}`, hint);
  }

  return {
    ...createLogins({ repository, issuer, cache, clock }),
    async createToken(input, request) {
      const { role, name } = input;
      if (role === undefined && name !== undefined) {
        throw invalid("role", "a token with a name needs a role", `Use one of ${tokenRoles.join(", ")}.`);
      }
      const checkUser = async (): Promise<undefined> => {
        if (role !== undefined && role !== "node" && name !== undefined) await requireUser(name, role, request);
      };
      return writeToken("create a token", input, checkUser, request);
    },
    listTokens: async (options) => {
      const tokens = await repository.tokens({ ...options, limit: accessLimits.tokens });
      return tokens.filter(({ expireTimeMs }) => expireTimeMs > clock.now());
    },
    async revokeToken(id, request) {
      if (!/^[0-9a-f]{1,64}$/.test(id)) throw tokenNotFound(id);
      const operation = beginOperation(accessOptions, request?.operationId, "revoke token", { id });
      await repository.deleteToken(operation, id, request);
    },

    async createUser(input, request) {
      const name = parseUserName(input.name);
      const { role } = input;
      if (!userRoles.includes(role))
        throw invalid("role", "the role is missing", `Use one of ${userRoles.join(", ")}.`);
      const planUser = async (createTimeMs: number): Promise<RecordChange<User>> => {
        const previous = await repository.user(name, request);
        if (previous === undefined) checkUserCount(cache);
        return { previous, next: { createTimeMs, keys: [], ...previous?.value, name, role } };
      };
      const created = await writeToken(`create user ${name}`, { ...input, name }, planUser, request);
      const { user } = created;
      if (user === undefined) throw new Error("a user was created, and the answer has none");
      return { ...created, user };
    },
    listUsers: () => [...cache.snapshot().users.values()].toSorted((left, right) => (left.name < right.name ? -1 : 1)),
    async revokeUser(reference, request) {
      const name = parseUserName(reference);
      const operation = beginOperation(accessOptions, request?.operationId, "revoke user", { name });
      return repository.deleteUser(operation, name, request);
    },
  };
}

/** A repeated request gets the text of the first token. */
function textOf({ id, secretHash }: AccessToken, authorities: readonly Authority[]): Secret {
  const tokens = authorities.map((authority) => deriveJoinToken(authority, id));
  const token = tokens.find(({ secret }) => hashTokenSecret(secret) === secretHash);
  if (token !== undefined) return formatJoinToken(token);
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
