/** Converts `authorities` between model and message. */
import { create } from "@bufbuild/protobuf";
import {
  type AuthoritiesRecord,
  AuthoritiesRecordSchema,
  type AuthorityRecord,
  AuthorityRecordSchema,
  RemovedServerRecordSchema,
  type ReplacementRecord,
  ReplacementRecordSchema,
  SuccessionRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import {
  type Authority,
  type ClusterAuthorities,
  hasPrivateKey,
  type Replacement,
  replacementSteps,
  type TrustedAuthority,
} from "#model/access/authority.ts";
import { Secret } from "#base/secret.ts";
import { optionalTimeToMessage, timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { keepUnknown, restoreUnknown } from "#wire/unknown-fields.ts";
import { createRecordCodec } from "./record-codec.ts";

export const authoritiesCodec = createRecordCodec(AuthoritiesRecordSchema, fromMessage, toMessage);

function fromMessage(message: AuthoritiesRecord): ClusterAuthorities {
  return {
    nodes: message.nodes.map(authorityFromMessage),
    peers: message.peers.map((each) =>
      each.privateKey === "" ? trustedFromMessage(each) : authorityFromMessage(each),
    ),
    replacement: message.replacement && replacementFromMessage(message.replacement),
    replaceTimeMs: message.replaceTime && timeFromMessage(message.replaceTime),
    generation: message.generation,
    successions: message.successions.map((each) =>
      keepUnknown({ certificatePem: each.certificate, signature: each.signature }, each),
    ),
    removedServers: message.removedServers.map((each) =>
      keepUnknown({ nodeId: each.nodeId, keyFingerprints: each.keyFingerprints, isCovered: each.isCovered }, each),
    ),
  };
}

function toMessage(state: ClusterAuthorities): AuthoritiesRecord {
  return create(AuthoritiesRecordSchema, {
    nodes: state.nodes.map(authorityToMessage),
    peers: state.peers.map(authorityToMessage),
    replacement: state.replacement && replacementToMessage(state.replacement),
    replaceTime: optionalTimeToMessage(state.replaceTimeMs),
    generation: state.generation,
    successions: state.successions.map((each) =>
      restoreUnknown(each, create(SuccessionRecordSchema, { ...each, certificate: each.certificatePem })),
    ),
    removedServers: state.removedServers.map((each) =>
      restoreUnknown(each, create(RemovedServerRecordSchema, { ...each, keyFingerprints: [...each.keyFingerprints] })),
    ),
  });
}

function replacementFromMessage(message: ReplacementRecord): Replacement {
  const step = replacementSteps[message.step - 1];
  if (step === undefined) throw new Error(`a replacement has no step ${message.step}`);
  const { startTime, keyHolderId, hasLostKey } = message;
  const replacement = {
    step,
    startTimeMs: timeFromMessage(startTime),
    keyHolderId: keyHolderId || undefined,
    hasLostKey,
  };
  return keepUnknown(replacement, message);
}

function replacementToMessage(replacement: Replacement): ReplacementRecord {
  const message = create(ReplacementRecordSchema, {
    step: replacementSteps.indexOf(replacement.step) + 1,
    startTime: timeToMessage(replacement.startTimeMs),
    keyHolderId: replacement.keyHolderId ?? "",
    hasLostKey: replacement.hasLostKey,
  });
  return restoreUnknown(replacement, message);
}

function trustedFromMessage(message: AuthorityRecord): TrustedAuthority {
  return keepUnknown(
    { certificatePem: message.certificate, signFromMs: timeFromMessage(message.signFromTime) },
    message,
  );
}

function authorityFromMessage(message: AuthorityRecord): Authority {
  return { ...trustedFromMessage(message), privateKeyPem: new Secret(message.privateKey) };
}

function authorityToMessage(authority: TrustedAuthority): AuthorityRecord {
  const message = create(AuthorityRecordSchema, {
    certificate: authority.certificatePem,
    privateKey: hasPrivateKey(authority) ? authority.privateKeyPem.reveal() : "",
    signFromTime: timeToMessage(authority.signFromMs),
  });
  return restoreUnknown(authority, message);
}
