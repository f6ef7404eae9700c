/** Requests of the supervisor to its own member, each on a new connection. */
import type { Logger } from "#telemetry/port.ts";
import { createEtcdConnection } from "../client/connection.ts";
import type { EtcdEndpoint } from "../client/endpoint.ts";
import { createEtcdMaintenance } from "../client/etcd-maintenance.ts";
import { createEtcdMembers } from "../client/etcd-members.ts";

/**
 * Updates this member's peer address in the cluster. Only a change needs a quorum.
 * @throws BlixardError STORE_UNAVAILABLE, STORE_OUTCOME_UNKNOWN
 */
export async function publishPeerUrl(
  endpoint: EtcdEndpoint,
  peerUrl: string,
  logger: Logger,
  signal: AbortSignal,
): Promise<void> {
  const connection = createEtcdConnection({ endpoints: [endpoint] });
  try {
    const members = createEtcdMembers(connection);
    const [known, { memberId }] = await Promise.all([
      members.list({ signal }),
      createEtcdMaintenance(connection).status(signal),
    ]);
    const own = known.find(({ id }) => id === memberId);
    if (own?.peerUrls.length === 1 && own.peerUrls[0] === peerUrl) return;
    await members.setPeerUrl(memberId, peerUrl, { signal });
    logger.info(`other members can reach this one at ${peerUrl}`);
  } finally {
    connection.close();
  }
}
