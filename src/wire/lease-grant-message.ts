/** Converts lease grants between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type LeaseGrant as LeaseGrantMessage, LeaseGrantSchema } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { serverPartFromMessage, serverPartToMessage } from "./consensus-codec.ts";

/** @throws BlixardError INTERNAL if it is missing */
export function leaseGrantFromMessage(message: LeaseGrantMessage | undefined): LeaseGrant {
  if (message === undefined) throw new BlixardError("INTERNAL", "the server's response has no lease");
  return {
    leaseId: message.leaseId,
    ttlMs: Number(message.ttlMs),
    mustFence: message.mustFence,
    servers: message.servers,
    serverPart: message.serverPart === undefined ? undefined : serverPartFromMessage(message.serverPart),
    registerAgain: message.registerAgain,
    accessRevision: message.accessRevision,
    trust: message.trust && { bundle: message.trust.bundle, issuer: message.trust.issuer },
    awaitsTrustReport: message.awaitsTrustReport,
  };
}

export function leaseGrantToMessage(grant: LeaseGrant): LeaseGrantMessage {
  return create(LeaseGrantSchema, {
    leaseId: grant.leaseId,
    ttlMs: BigInt(grant.ttlMs),
    mustFence: grant.mustFence,
    servers: [...grant.servers],
    registerAgain: grant.registerAgain,
    accessRevision: grant.accessRevision,
    trust: grant.trust,
    awaitsTrustReport: grant.awaitsTrustReport ?? false,
    serverPart: grant.serverPart && serverPartToMessage(grant.serverPart),
  });
}
