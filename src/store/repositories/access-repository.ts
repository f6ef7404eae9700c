/**
 * Stores who may access the cluster: tokens, users, node keys and certificate authorities. A token and the access that
 * it grants are written in one transaction, so a token works only once.
 */
import { create } from "@bufbuild/protobuf";
import { ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { useOfProject } from "#kinds/links.ts";
import type { AccessToken, NodeKeys, User } from "#model/access/access.ts";
import type { ClusterAuthorities } from "#model/access/authority.ts";
import { BlixardError } from "#base/errors.ts";
import { authoritiesKey, kindPrefix, nodeKeysKey, nodePolicyKey, objectKey, tokenKey, userKey } from "../kv/keys.ts";
import type { CallOptions, Compare, KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import { changeOnce, type OnceChange, type OncePart, type Operation, settleOnce } from "../writes/operations.ts";
import {
  accessTokenCodec,
  nodeKeysCodec,
  type TokenAnswer,
  tokenAnswerCodec,
  userCodec,
} from "../records/access-codec.ts";
import { authoritiesCodec } from "../records/authorities-codec.ts";
import type { RecordCodec, Versioned } from "../records/record-codec.ts";
import { type GrantLease, withLease } from "../kv/with-lease.ts";
import { nodePolicyCodec, noNodePolicy } from "../records/node-codec.ts";
import { holderCodec } from "../records/object-codec.ts";
import { linkKeys } from "../writes/link-writes.ts";
import { deleteKey, putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface StoredToken extends Versioned<AccessToken> {
  readonly leaseId: string | undefined;
}

/** A record as it was read and its new version. `previous` undefined: the record must not exist. */
export interface RecordChange<T, P = Versioned<T>> {
  readonly previous: P | undefined;
  readonly next: T;
}

export interface AccessChange {
  readonly token?: RecordChange<AccessToken, StoredToken> & { readonly previous: StoredToken };
  readonly user?: RecordChange<User>;
  readonly nodeKeys?: RecordChange<NodeKeys>;
}

export interface CreateToken {
  readonly operation: Operation;
  /** Messages name the request by this text, such as "create user ada". */
  readonly what: string;
  readonly token: AccessToken;
  /** The user that is written with the token. May throw to refuse the request. */
  readonly plan: () => Promise<RecordChange<User> | undefined>;
}

export interface TokenCreated extends TokenAnswer {
  readonly revision: bigint;
}

export interface AccessRepository {
  authorities(options?: CallOptions): Promise<Versioned<ClusterAuthorities> | undefined>;
  /** Undefined if another writer has changed the records. */
  setAuthorities(change: RecordChange<ClusterAuthorities>, options?: CallOptions): Promise<bigint | undefined>;

  /** Also writes the token's user. @throws BlixardError OPERATION_ID_REUSED, STORE_*; errors of `plan` */
  createToken(request: CreateToken, options?: CallOptions): Promise<TokenCreated>;
  token(id: string, options?: CallOptions): Promise<StoredToken | undefined>;
  tokens(options?: CallOptions & { readonly limit?: number }): Promise<readonly AccessToken[]>;
  /** @throws BlixardError TOKEN_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  deleteToken(operation: Operation, id: string, options?: CallOptions): Promise<bigint>;

  user(name: string, options?: CallOptions): Promise<Versioned<User> | undefined>;
  nodeKeys(nodeId: string, options?: CallOptions): Promise<Versioned<NodeKeys> | undefined>;
  /** Writes all or nothing. Returns the revision, or undefined if a record has changed since it was read. */
  apply(change: AccessChange, options?: CallOptions): Promise<bigint | undefined>;
  /**
   * Returns the revision.
   * @param plan returns what remains of the user, if anything. May throw to refuse the request
   * @throws BlixardError USER_NOT_FOUND, OPERATION_ID_REUSED, STORE_*
   */
  revokeUser(
    operation: Operation,
    name: string,
    plan: (user: User) => User | undefined,
    options?: CallOptions,
  ): Promise<bigint>;
}

export function createAccessRepository(store: KeyValueStore): AccessRepository {
  async function write(
    changes: readonly PreparedChange[],
    options?: CallOptions,
    more: readonly StoreOperation[] = [],
  ): Promise<bigint | undefined> {
    const compare = changes.map((change) => change.compare);
    const success = [...changes.map((change) => change.put), ...more];
    const result = await store.transact({ compare, success }, options);
    return result.succeeded ? result.revision : undefined;
  }

  return {
    authorities: (options) => readRecord(store, authoritiesKey, authoritiesCodec, options),
    setAuthorities: (change, options) => write([prepare(authoritiesKey, authoritiesCodec, change)], options),

    createToken: (request, options) =>
      withLease(store, options, (grant) =>
        settleOnce<TokenAnswer, TokenCreated>(store, options, {
          what: request.what,
          operation: request.operation,
          codec: tokenAnswerCodec,
          attempt: (once) => tryCreateToken(store, request, once, grant, options),
          repeat: (answer, revision) => ({ ...answer, revision }),
        }),
      ),
    async token(id, options) {
      const entry = await store.get(tokenKey(id), options);
      return entry && { ...accessTokenCodec.decode(entry), leaseId: entry.leaseId };
    },
    tokens: (options) => listTokens(store, options),
    deleteToken(operation, id, options) {
      const key = tokenKey(id);
      const attempt: OnceChange["attempt"] = async (once) => {
        const token = await readRecord(store, key, accessTokenCodec, options);
        const uses = projectUses("token", id, token?.value.projects).map((use) => deleteKey(use.key));
        const result = await store.transact(
          { compare: [once.compare, { kind: "exists", key }], success: [deleteKey(key), ...uses, once.record] },
          options,
        );
        if (result.succeeded) return result.revision;
        throw tokenNotFound(id);
      };
      return changeOnce(store, options, { what: `revoke token ${id}`, operation, attempt });
    },

    user: (name, options) => readRecord(store, userKey(name), userCodec, options),
    nodeKeys: (nodeId, options) => readRecord(store, nodeKeysKey(nodeId), nodeKeysCodec, options),
    async apply({ token, user, nodeKeys }, options) {
      const changes = [
        ...(token === undefined
          ? []
          : [prepare(tokenKey(token.next.id), accessTokenCodec, token, token.previous.leaseId)]),
        ...(user === undefined ? [] : [prepare(userKey(user.next.name), userCodec, user)]),
        ...(nodeKeys === undefined ? [] : [prepare(nodeKeysKey(nodeKeys.next.nodeId), nodeKeysCodec, nodeKeys)]),
      ];
      // A node that was removed begins again, also if its record is still there.
      const isNewNode = nodeKeys !== undefined && nodeKeys.previous === undefined;
      return write(changes, options, [
        ...(isNewNode ? [firstPolicy(nodeKeys.next.nodeId, token?.next)] : []),
        ...changeUses(user),
        ...(await revokedTokens(store, user, token?.next.id, options)),
      ]);
    },
    revokeUser(operation, name, plan, options) {
      const key = userKey(name);
      const attempt: OnceChange["attempt"] = async (once) => {
        const user = await readRecord(store, key, userCodec, options);
        if (user === undefined) throw userNotFound(name);
        const rest = plan(user.value);
        const change = rest === undefined ? deleteKey(key) : putRecord(key, userCodec, rest);
        const success = [change, ...changeUses({ previous: user, next: rest }), once.record];
        const result = await store.transact({ compare: [once.compare, unchanged(key, user)], success }, options);
        return result.succeeded ? result.revision : undefined;
      };
      return changeOnce(store, options, { what: `revoke user ${name}`, operation, attempt });
    },
  };
}

async function tryCreateToken(
  store: KeyValueStore,
  { token, plan }: CreateToken,
  once: OncePart<TokenAnswer>,
  grant: GrantLease,
  options?: CallOptions,
): Promise<TokenCreated | undefined> {
  const user = await plan();
  const lease = await grant(token.expireTimeMs - token.createTimeMs);
  const changes = [
    prepare(tokenKey(token.id), accessTokenCodec, { previous: undefined, next: token }, lease.id),
    ...projectUses("token", token.id, token.projects, lease.id),
    ...(user === undefined ? [] : [prepare(userKey(user.next.name), userCodec, user)]),
  ];
  const answer = { token, user: user?.next };
  const revoked = await revokedTokens(store, user, token.id, options);
  const compare = [once.compare, ...changes.map((change) => change.compare)];
  const success = [...changes.map((change) => change.put), ...changeUses(user), ...revoked, once.record(answer)];
  const { succeeded, revision } = await store.transact({ compare, success }, options);
  return succeeded ? { ...answer, revision } : undefined;
}

async function listTokens(store: KeyValueStore, options?: CallOptions): Promise<readonly AccessToken[]> {
  const { entries } = await store.range(kindPrefix("tokens"), options);
  return entries.map((entry) => accessTokenCodec.decode(entry).value);
}

/** With the tokens of an earlier user of the same name, who was revoked, somebody could become the new one. */
async function revokedTokens(
  store: KeyValueStore,
  user: RecordChange<User> | undefined,
  ownTokenId: string | undefined,
  options?: CallOptions,
): Promise<readonly StoreOperation[]> {
  if (user === undefined || user.previous !== undefined) return [];
  return (await listTokens(store, options))
    .filter(({ id, role, name, use }) => id !== ownTokenId && role !== "node" && (use?.name ?? name) === user.next.name)
    .map(({ id }) => deleteKey(tokenKey(id)));
}

/** It is written with the node's first key, so the leader never sees the node without it. */
function firstPolicy(nodeId: string, token: AccessToken | undefined): StoreOperation {
  const key = nodePolicyKey(nodeId);
  if (token?.neverServer !== true) return deleteKey(key);
  return putRecord(key, nodePolicyCodec, { ...noNodePolicy, barredFromConsensus: true });
}

/**
 * Users and tokens keep their projects from being deleted. Otherwise, they would have their roles in a later project
 * with the same name.
 */
export function projectUses(kind: "user" | "token", name: string, projects: Iterable<string> = [], leaseId?: string) {
  return [...projects].flatMap((project) => {
    const used = useOfProject(project);
    const holder = create(ObjectReferenceSchema, { kind, project, name });
    return linkKeys(`${kind}:${name}`, { uses: [used], claims: [] }).map((key) => ({
      key,
      compare: { kind: "exists", key: objectKey(used) } as const,
      put: putRecord(key, holderCodec, holder, leaseId),
    }));
  });
}

/** A user gets a project only from a token, whose own use shows that the project exists. */
function changeUses(change: RecordChange<User | undefined, Versioned<User>> | undefined): readonly StoreOperation[] {
  const before = change?.previous?.value;
  const after = change?.next;
  const onlyIn = (one: User | undefined, other: User | undefined) =>
    projectUses(
      "user",
      one?.name ?? "",
      one?.projects?.keys().filter((project) => other?.projects?.has(project) !== true),
    );
  return [...onlyIn(after, before).map(({ put }) => put), ...onlyIn(before, after).map(({ key }) => deleteKey(key))];
}

interface PreparedChange {
  readonly compare: Compare;
  readonly put: StoreOperation;
}

function prepare<T extends object>(
  key: string,
  codec: RecordCodec<T>,
  { previous, next }: RecordChange<T>,
  leaseId?: string,
): PreparedChange {
  return { compare: unchanged(key, previous), put: putRecord(key, codec, next, leaseId) };
}

export function tokenNotFound(id: string): BlixardError {
  return new BlixardError("TOKEN_NOT_FOUND", `there is no token ${JSON.stringify(id.slice(0, 64))}`, {
    field: "tokenId",
    hint: "The token may have expired; `blixard cluster token list` shows all valid tokens.",
  });
}

function userNotFound(name: string): BlixardError {
  return new BlixardError("USER_NOT_FOUND", `there is no user ${name}`, {
    field: "name",
    hint: "`blixard access list` shows all users.",
  });
}
