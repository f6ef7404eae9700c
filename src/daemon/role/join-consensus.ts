/** Prepares the consensus member that the cluster has added for this node. */
import { join } from "node:path";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import type { MemberInvitation } from "#model/cluster/consensus.ts";
import { acceptInvitation } from "#store/etcd/member/membership.ts";
import { requestCertificate } from "#trust/certificate-keeper.ts";
import { trustFilesIn, writeTrustMaterial } from "#trust/trust-material.ts";
import { translateRpcErrors } from "#wire/rpc-error.ts";
import { ownAddresses } from "../addresses/advertised-address.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";
import type { NodeEnvironment } from "../node-environment.ts";

/** Stores its certificate and the invitation. It can be repeated. @throws BlixardError */
export async function joinConsensus(
  { config, clock }: NodeEnvironment,
  { peers, servers }: ClusterLink,
  invitation: MemberInvitation,
  signal: AbortSignal,
): Promise<void> {
  const { dataDir } = config.node;
  const addresses = [...(await ownAddresses(config))];
  const material = await requestCertificate(async (certificateRequest) => {
    const { certifyMember } = peers.client(MembershipService, servers.current);
    const issued = await translateRpcErrors(() => certifyMember({ certificateRequest, addresses }, { signal }));
    return { certificatePem: issued.certificate, authoritiesPem: issued.authorities };
  });
  await writeTrustMaterial(trustFilesIn(join(dataDir, "trust"), "peer"), material);
  await acceptInvitation(dataDir, invitation, clock.now());
}
