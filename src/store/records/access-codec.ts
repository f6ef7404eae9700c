/** Converts tokens/<id>, users/<name> and node-keys/<node> between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  type AccessTokenRecord,
  AccessTokenRecordSchema,
  type AccessTokenUse,
  AccessTokenUseSchema,
  type CertifiedKey as CertifiedKeyMessage,
  CertifiedKeySchema,
  NodeKeysRecordSchema,
  TokenAnswerRecordSchema,
  type TrustRecord,
  TrustRecordSchema,
  type UserRecord,
  UserRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { AccessToken, CertifiedKey, NodeKeys, TokenUse, User } from "#model/access/access.ts";
import type { HeldTrust } from "#model/cluster/held-trust.ts";
import { allRights } from "#model/access/principal.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { grantsFromMessage, grantsToMessage, tokenRoleCodec } from "#wire/enum-codec.ts";
import { keepUnknown, restoreUnknown } from "#wire/unknown-fields.ts";
import { createRecordCodec } from "./record-codec.ts";

export const accessTokenCodec = createRecordCodec(AccessTokenRecordSchema, tokenFromMessage, tokenToMessage);

export const userCodec = createRecordCodec(UserRecordSchema, userFromMessage, userToMessage);

/** A new token in the stored response. */
export interface TokenAnswer {
  readonly token: AccessToken;
  /** The user or node that it is for. */
  readonly user: User | undefined;
}

export const tokenAnswerCodec = createRecordCodec(
  TokenAnswerRecordSchema,
  ({ token, user }): TokenAnswer => {
    if (token === undefined) throw new Error("the answer has no token");
    return {
      token: tokenFromMessage(token),
      user: user === undefined ? undefined : userFromMessage(user),
    };
  },
  ({ token, user }) =>
    create(TokenAnswerRecordSchema, {
      token: tokenToMessage(token),
      user: user && userToMessage(user),
    }),
);

export const nodeKeysCodec = createRecordCodec(
  NodeKeysRecordSchema,
  ({ nodeId, joinTime, revoked, keys, trust, memberTrust }): NodeKeys => ({
    nodeId,
    joinTimeMs: timeFromMessage(joinTime),
    ...(revoked && { isRevoked: true }),
    keys: keys.map(keyFromMessage),
    ...(trust && { trust: trustFromMessage(trust) }),
    ...(memberTrust && { memberTrust: trustFromMessage(memberTrust) }),
  }),
  ({ nodeId, joinTimeMs, isRevoked = false, keys, trust, memberTrust }) =>
    create(NodeKeysRecordSchema, {
      nodeId,
      joinTime: timeToMessage(joinTimeMs),
      revoked: isRevoked,
      keys: keys.map(keyToMessage),
      trust: trust && trustToMessage(trust),
      memberTrust: memberTrust && trustToMessage(memberTrust),
    }),
);

function trustFromMessage(message: TrustRecord): HeldTrust {
  return keepUnknown({ bundle: message.bundle, issuer: message.issuer }, message);
}

function trustToMessage(trust: HeldTrust): TrustRecord {
  return restoreUnknown(trust, create(TrustRecordSchema, trust));
}

function userFromMessage(message: UserRecord): User {
  return {
    name: message.name,
    ...grantsFromMessage(message),
    createTimeMs: timeFromMessage(message.createTime),
    keys: message.keys.map(keyFromMessage),
  };
}

function userToMessage(user: User): UserRecord {
  const { name, createTimeMs, keys } = user;
  return create(UserRecordSchema, {
    name,
    ...grantsToMessage(user),
    createTime: timeToMessage(createTimeMs),
    keys: keys.map(keyToMessage),
  });
}

function tokenFromMessage(message: AccessTokenRecord): AccessToken {
  return {
    id: message.id,
    secretHash: message.secretHash,
    // A user with a role of a newer version may only read.
    role: tokenRoleCodec.fromWire(message.role) ?? "viewer",
    ...(message.neverServer ? { neverServer: true } : {}),
    ...(message.projects.length === 0 ? {} : { projects: message.projects }),
    ...(message.rights.length === 0 ? {} : { rights: allRights.filter((right) => message.rights.includes(right)) }),
    name: message.name === "" ? undefined : message.name,
    createTimeMs: timeFromMessage(message.createTime),
    expireTimeMs: timeFromMessage(message.expireTime),
    use: useFromMessage(message.use),
  };
}

function tokenToMessage(token: AccessToken): AccessTokenRecord {
  return create(AccessTokenRecordSchema, {
    id: token.id,
    secretHash: token.secretHash,
    role: tokenRoleCodec.toWire(token.role),
    neverServer: token.neverServer === true,
    projects: [...(token.projects ?? [])],
    rights: [...(token.rights ?? [])],
    name: token.name ?? "",
    createTime: timeToMessage(token.createTimeMs),
    expireTime: timeToMessage(token.expireTimeMs),
    use: useToMessage(token.use),
  });
}

function useFromMessage(message: AccessTokenUse | undefined): TokenUse | undefined {
  if (message === undefined) return undefined;
  const { time, name, keyFingerprint } = message;
  return keepUnknown({ timeMs: timeFromMessage(time), name, keyFingerprint }, message);
}

function useToMessage(use: TokenUse | undefined): AccessTokenUse | undefined {
  if (use === undefined) return undefined;
  const { timeMs, name, keyFingerprint } = use;
  return restoreUnknown(use, create(AccessTokenUseSchema, { time: timeToMessage(timeMs), name, keyFingerprint }));
}

function keyFromMessage(message: CertifiedKeyMessage): CertifiedKey {
  const { fingerprint, expireTime, generation } = message;
  const key = { fingerprint, expireTimeMs: timeFromMessage(expireTime), ...(generation === 0 ? {} : { generation }) };
  return keepUnknown(key, message);
}

function keyToMessage(key: CertifiedKey): CertifiedKeyMessage {
  const message = create(CertifiedKeySchema, {
    fingerprint: key.fingerprint,
    expireTime: timeToMessage(key.expireTimeMs),
    generation: key.generation ?? 0,
  });
  return restoreUnknown(key, message);
}
