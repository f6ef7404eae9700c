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
import type { CallOptions, KeyValueStore, StoreOperation, Transaction } from "../kv/key-value-store.ts";
import {
  accessTokenCodec,
  authoritiesCodec,
  holderCodec,
  nodeKeysCodec,
  nodePolicyCodec,
  noNodePolicy,
  type TokenAnswer,
  tokenAnswerCodec,
  userCodec,
} from "../records/codecs.ts";
import { type Answered, changeOnce, type Operation, settleOnce } from "../writes/operations.ts";
import type { Versioned } from "../records/record-codec.ts";
import { withLease } from "../kv/with-lease.ts";
import { linkKeys } from "../writes/link-writes.ts";
import {
  combine,
  deleteKey,
  putRecord,
  readRecord,
  type RecordChange,
  replaceRecord,
  unchanged,
} from "../writes/transaction-parts.ts";

export interface StoredToken extends Versioned<AccessToken> {
  readonly leaseId: string | undefined;
}

export interface AccessChange {
  readonly token?: RecordChange<AccessToken> & { readonly previous: StoredToken };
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

export interface AccessRepository {
  authorities(options?: CallOptions): Promise<Versioned<ClusterAuthorities> | undefined>;
  /** Undefined if another writer has changed the records. */
  setAuthorities(change: RecordChange<ClusterAuthorities>, options?: CallOptions): Promise<bigint | undefined>;

  /** Also writes the token's user. @throws BlixardError OPERATION_ID_REUSED, STORE_*; errors of `plan` */
  createToken(request: CreateToken, options?: CallOptions): Promise<Answered<TokenAnswer>>;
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
  async function write(transaction: Transaction, options?: CallOptions): Promise<bigint | undefined> {
    const { succeeded, revision } = await store.transact(transaction, options);
    return succeeded ? revision : undefined;
  }

  return {
    authorities: (options) => readRecord(store, authoritiesKey, authoritiesCodec, options),
    setAuthorities: (change, options) => write(replaceRecord(authoritiesKey, authoritiesCodec, change), options),

    createToken: ({ what, operation, token, plan }, options) =>
      withLease(store, options, (grant) =>
        settleOnce(store, { what, operation, codec: tokenAnswerCodec, options }, async (once) => {
          const user = await plan();
          const lease = await grant(token.expireTimeMs - token.createTimeMs);
          const transaction = combine([
            replaceRecord(tokenKey(token.id), accessTokenCodec, { previous: undefined, next: token }, lease.id),
            ...projectUses("token", token.id, token.projects, lease.id),
            user && (await replaceUser(store, user, token.id, options)),
          ]);
          return store.transact(once({ token, user: user?.next }, transaction), options);
        }),
      ),
    async token(id, options) {
      const entry = await store.get(tokenKey(id), options);
      return entry && { ...accessTokenCodec.decode(entry), leaseId: entry.leaseId };
    },
    tokens: (options) => listTokens(store, options),
    deleteToken: (operation, id, options) =>
      changeOnce(store, { what: `revoke token ${id}`, operation, options }, async () => {
        const key = tokenKey(id);
        const token = await readRecord(store, key, accessTokenCodec, options);
        if (token === undefined) throw tokenNotFound(id);
        const uses = projectUses("token", id, token.value.projects).map((use) => deleteKey(use.key));
        return { compare: [{ kind: "exists", key }], success: [deleteKey(key), ...uses] };
      }),

    user: (name, options) => readRecord(store, userKey(name), userCodec, options),
    nodeKeys: (nodeId, options) => readRecord(store, nodeKeysKey(nodeId), nodeKeysCodec, options),
    async apply({ token, user, nodeKeys }, options) {
      // A node that was removed begins again, also if its record is still there.
      const isNewNode = nodeKeys !== undefined && nodeKeys.previous === undefined;
      const transaction = combine([
        token && replaceRecord(tokenKey(token.next.id), accessTokenCodec, token, token.previous.leaseId),
        user && (await replaceUser(store, user, token?.next.id, options)),
        nodeKeys && replaceRecord(nodeKeysKey(nodeKeys.next.nodeId), nodeKeysCodec, nodeKeys),
        { success: isNewNode ? [firstPolicy(nodeKeys.next.nodeId, token?.next)] : [] },
      ]);
      return write(transaction, options);
    },
    revokeUser: (operation, name, plan, options) =>
      changeOnce(store, { what: `revoke user ${name}`, operation, options }, async () => {
        const key = userKey(name);
        const user = await readRecord(store, key, userCodec, options);
        if (user === undefined) throw userNotFound(name);
        const rest = plan(user.value);
        const change = rest === undefined ? deleteKey(key) : putRecord(key, userCodec, rest);
        return { compare: [unchanged(key, user)], success: [change, ...changeUses(name, user.value, rest)] };
      }),
  };
}

async function listTokens(store: KeyValueStore, options?: CallOptions): Promise<readonly AccessToken[]> {
  const { entries } = await store.range(kindPrefix("tokens"), options);
  return entries.map((entry) => accessTokenCodec.decode(entry).value);
}

async function replaceUser(store: KeyValueStore, user: RecordChange<User>, ownTokenId?: string, options?: CallOptions) {
  const { previous, next } = user;
  // With the tokens of an earlier user of the same name, who was revoked, somebody could become the new one.
  const revoked = (previous === undefined ? await listTokens(store, options) : [])
    .filter(({ id, role, name, use }) => id !== ownTokenId && role !== "node" && (use?.name ?? name) === next.name)
    .map(({ id }) => deleteKey(tokenKey(id)));
  const success = [...changeUses(next.name, previous?.value, next), ...revoked];
  return combine([replaceRecord(userKey(next.name), userCodec, user), { success }]);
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
      compare: [{ kind: "exists", key: objectKey(used) } as const],
      success: [putRecord(key, holderCodec, holder, leaseId)],
    }));
  });
}

/** A user gets a project only from a token, whose own use shows that the project exists. */
function changeUses(name: string, before: User | undefined, after: User | undefined): readonly StoreOperation[] {
  const had = new Set(before?.projects?.keys());
  const has = new Set(after?.projects?.keys());
  return [
    ...projectUses("user", name, has.difference(had)).flatMap(({ success }) => success),
    ...projectUses("user", name, had.difference(has)).map(({ key }) => deleteKey(key)),
  ];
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
