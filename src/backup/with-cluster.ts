/** Tells each call the present addresses of the cluster, which S3 endpoints may not have. */
import type { TargetAccess } from "#model/backup/archive.ts";
import type { ClusterAddresses } from "#model/network/egress.ts";
import type { Archive } from "./archive.ts";

export function withCluster(archive: Archive, addresses: () => ClusterAddresses | undefined): Archive {
  const bound = ({ location, ...target }: TargetAccess): TargetAccess => ({
    ...target,
    location: location.kind === "s3" ? { ...location, cluster: addresses() } : location,
  });
  return {
    prepare: (target, call) => archive.prepare(bound(target), call),
    list: (target, call) => archive.list(bound(target), call),
    get: (target, id, call) => archive.get(bound(target), id, call),
    write: (target, request, call) => archive.write(bound(target), request, call),
    restore: (target, request, call) => archive.restore(bound(target), request, call),
    delete: (target, ids, call) => archive.delete(bound(target), ids, call),
    prune: (target, call) => archive.prune(bound(target), call),
  };
}
