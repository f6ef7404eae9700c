/** Gets the certificate of this node's consensus member from another server. */
import { BlixardError } from "#base/errors.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import type { IssuedCertificate } from "#trust/certificate-renewer.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

/**
 * Asks one server after the other, because only one of them can sign while the authority is being replaced.
 * @throws BlixardError of the last one
 */
export async function certifyMember(
  peers: PeerConnections,
  servers: readonly string[],
  request: { readonly certificateRequest: string; readonly addresses: string[] },
  signal: AbortSignal | undefined,
): Promise<IssuedCertificate> {
  let failure = new BlixardError("NODE_UNREACHABLE", "no other server is known that could certify the member");
  for (const server of new Set(servers)) {
    try {
      const issued = await peers.client(MembershipService, server).certifyMember(request, signal && { signal });
      return { certificatePem: issued.certificate, authoritiesPem: issued.authorities };
    } catch (error) {
      failure = fromRpcError(error);
    }
  }
  throw failure;
}
