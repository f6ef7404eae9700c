/** The parts of a server that issue certificates and admit users and nodes. The store has all their state. */
import { type Access, createAccess } from "#control/access/access.ts";
import { type AuthorityReplacer, createAuthorityReplacer } from "#control/access/authority-replacer.ts";
import { type CertificateIssuer, createCertificateIssuer } from "#control/access/certificate-issuer.ts";
import { markAuthorities } from "#control/access/mark-authorities.ts";
import { createMembership, type Membership } from "#control/cluster/membership.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import { createReplacementRepository } from "#store/repositories/replacement-repository.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { NodeStore } from "./start-store.ts";

export interface ServerAccess {
  readonly access: Access;
  readonly membership: Membership;
  readonly issuer: CertificateIssuer;
  readonly replacer: AuthorityReplacer;
  readonly markAuthorities: (signal: AbortSignal) => Promise<void>;
}

/** Tokens name these keys, so that their holders can recognise the cluster. */
export interface OwnFingerprints {
  readonly authorityFingerprint: () => string;
  readonly serverFingerprint: () => string;
}

export function createServerAccess(
  { clusterId, nodeId, clock, logger, newId: newOperationId }: StartEnvironment,
  { store, cache }: Pick<NodeStore, "store" | "cache">,
  fingerprints: OwnFingerprints,
): ServerAccess {
  const repository = createAccessRepository(store);
  const isAlone = (): boolean => {
    const { users, nodeKeys } = cache.snapshot();
    return nodeKeys.keys().every((id) => id === nodeId) && users.values().every(({ keys }) => keys.length === 0);
  };
  const common = { clusterId, nodeId, clock, logger, newOperationId };
  const replacer = createAuthorityReplacer({ ...common, repository: createReplacementRepository(store) });
  const { unsavedAuthority } = replacer;
  const issuer = createCertificateIssuer({ repository, clusterId, clock, isAlone, unsavedAuthority });
  return {
    issuer,
    replacer,
    markAuthorities: (signal) => markAuthorities(repository, cache.snapshot(), clusterId, { signal }),
    membership: createMembership({ repository, issuer, clock, view: () => cache.snapshot() }),
    access: createAccess({ repository, issuer, cache, clock, newOperationId, ...fingerprints }),
  };
}
