/** Encodes the key `authorities`. */
import {
  AuthoritiesRecordSchema,
  AuthorityRecordSchema,
  ReplacementRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import { Secret } from "#base/secret.ts";
import {
  type Authority,
  type ClusterAuthorities,
  type Replacement,
  replacementSteps,
  type TrustedAuthority,
} from "#model/access/authority.ts";
import { type Codec, omitEmpty, oneOf, orFail, orUndefined } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";
import { createRecordCodec } from "./record-codec.ts";

const secretCodec: Codec<Secret, string> = {
  toWire: (secret) => secret.reveal(),
  fromWire: (text) => new Secret(text),
};

const replacementMapping = mapModel<Replacement>().to(ReplacementRecordSchema, {
  step: orFail(oneOf(replacementSteps), "step of a replacement"),
  keyHolderId: orUndefined(),
});

export const authoritiesCodec = createRecordCodec(
  mapModel<ClusterAuthorities>().to(AuthoritiesRecordSchema, {
    nodes: mapModel<Authority>().to(AuthorityRecordSchema, { privateKeyPem: secretCodec }),
    peers: mapModel<TrustedAuthority & Partial<Authority>>().to(AuthorityRecordSchema, {
      privateKeyPem: omitEmpty(secretCodec),
    }),
    replacement: orUndefined(replacementMapping),
    replaceTimeMs: orUndefined(),
  }),
);
