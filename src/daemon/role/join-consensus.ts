/** Prepares the consensus member that the cluster has added for this node. */
import type { MemberInvitation } from "#model/cluster/consensus.ts";
import { acceptInvitation } from "#store/etcd/member/membership.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { writeTrustMaterial } from "#trust/trust-material.ts";
import { ownAddresses } from "../addresses/advertised-address.ts";
import { certifyMember } from "../cluster/certify-member.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";
import { ownTrustFiles } from "../files/tls-files.ts";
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
  const material = await requestCertificate((certificateRequest) =>
    certifyMember(peers, [servers.current, ...servers.all], { certificateRequest, addresses }, signal),
  );
  await writeTrustMaterial(ownTrustFiles(dataDir, "peer"), material);
  await acceptInvitation(dataDir, invitation, clock.now());
}
