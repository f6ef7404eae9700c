/** Tells each call the present addresses of the cluster, which S3 endpoints may not have. */
import type { ClusterAddresses } from "#model/network/egress.ts";
import { adaptTargets, type Archive } from "./archive.ts";

export function withCluster(archive: Archive, addresses: () => ClusterAddresses | undefined): Archive {
  return adaptTargets(archive, ({ location, ...target }) => ({
    ...target,
    location: location.kind === "s3" ? { ...location, cluster: addresses() } : location,
  }));
}
