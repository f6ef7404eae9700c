/** Encodes tokens/<id>, users/<name> and node-keys/<node>. */
import {
  AccessTokenRecordSchema,
  NodeKeysRecordSchema,
  TokenAnswerRecordSchema,
  UserRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { AccessToken, NodeKeys, User } from "#model/access/access.ts";
import { allRights } from "#model/access/principal.ts";
import { projectRolesCodec, tokenRoleCodec, userRoleCodec } from "#wire/enum-codec.ts";
import { omitEmpty, oneOf, orElse, orUndefined, required } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";
import { createRecordCodec } from "./record-codec.ts";

/** The stored response to the creation of a token. */
export interface TokenAnswer {
  readonly token: AccessToken;
  /** The token was made for this user. */
  readonly user: User | undefined;
}

/** Rights of a newer version allow nothing. */
const rights = omitEmpty(oneOf(allRights));

const tokenMapping = mapModel<AccessToken>().to(AccessTokenRecordSchema, {
  // A user with a role of a newer version may only read.
  role: orElse(tokenRoleCodec, "viewer"),
  projects: omitEmpty(),
  rights,
  name: orUndefined(),
  use: orUndefined(),
});

const userMapping = mapModel<User>().to(UserRecordSchema, {
  role: orUndefined(userRoleCodec),
  projects: omitEmpty(projectRolesCodec),
  rights,
});

export const accessTokenCodec = createRecordCodec(tokenMapping);
export const userCodec = createRecordCodec(userMapping);
export const nodeKeysCodec = createRecordCodec(mapModel<NodeKeys>().to(NodeKeysRecordSchema));

export const tokenAnswerCodec = createRecordCodec(
  mapModel<TokenAnswer>().to(TokenAnswerRecordSchema, {
    token: required(tokenMapping),
    user: orUndefined(userMapping),
  }),
);
