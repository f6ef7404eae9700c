/** A server's part of the certificates of routes: it orders them while it leads. */
import { NodeNetworkService } from "#gen/api/blixard/node/v1/network_pb.ts";
import type { NodePorts } from "#api/ports.ts";
import type { Issuer } from "#certificate/issuer.ts";
import { createCertificateReconciler } from "#control/certificate/certificate-reconciler.ts";
import type { Challenges } from "#network/network-plane.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createCertificateRepository } from "#store/repositories/certificate-repository.ts";
import type { StartEnvironment } from "../node-environment.ts";

interface CertificateParts {
  readonly store: KeyValueStore;
  readonly cache: WatchCache;
  readonly peers: PeerConnections;
  readonly issuer: Issuer;
}

const PROBE_TIMEOUT_MS = 8000;

export function createServerCertificates(
  { nodeId, config, clock, telemetry }: StartEnvironment,
  { store, cache, peers, issuer }: CertificateParts,
) {
  let localPlane: NodePorts["localPlane"] | undefined;

  async function probeNode(
    id: string,
    { hosts, thumbprint }: Challenges,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const request = { hosts: [...hosts], thumbprint };
    if (id === nodeId)
      return localPlane === undefined ? "it is still starting" : localPlane.probeChallenges(request, signal);
    const address = cache.snapshot().node(id)?.apiAddress;
    if (address === undefined) return "it has no address for other nodes";
    const client = peers.client(NodeNetworkService, address);
    return (await client.probeChallenges(request, { signal, timeoutMs: PROBE_TIMEOUT_MS })).problem;
  }

  const repository = createCertificateRepository(store);
  return {
    reconciler: createCertificateReconciler({ cache, repository, issuer, probeNode, clock, telemetry }, config.acme),
    /** The plane starts after the control loops. */
    connect(plane: NodePorts["localPlane"]): void {
      localPlane = plane;
    },
  };
}
