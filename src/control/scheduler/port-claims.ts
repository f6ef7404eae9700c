/**
 * Ownership of published ports. A port with a fixed number belongs to one VM of the cluster, because it works on every
 * node.
 */
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { serviceOf } from "#kinds/service.ts";
import { portsCollide, type PublishedPort } from "#model/vm/vm-network.ts";

export interface PortPublisher {
  readonly vmId: string;
  readonly project: string;
  readonly vmName: string;
  /** The ID and the name are those of a service. */
  readonly isService?: true;
  /** Ports with a fixed number. */
  readonly ports: readonly PublishedPort[];
}

export function publisherOfService(object: ObjectOf<Service>): PortPublisher {
  const { id, name, ports: all } = serviceOf(object);
  const ports = all.flatMap(({ published, protocol, port }) =>
    published === undefined ? [] : [{ ...published, protocol, guestPort: port }],
  );
  return { vmId: id, project: object.metadata.project, vmName: name, isService: true, ports };
}

interface Claim {
  readonly port: PublishedPort;
  readonly publisher: PortPublisher;
}

export function createPortClaims(publishers: Iterable<PortPublisher>) {
  // Most VMs need no port, so the publishers are read only when the first one does.
  let claims: Map<number, Claim[]> | undefined;

  function claimsByNumber(): Map<number, Claim[]> {
    if (claims !== undefined) return claims;
    claims = new Map();
    for (const publisher of publishers) addTo(claims, publisher);
    return claims;
  }

  return {
    add(publisher: PortPublisher): void {
      if (publisher.ports.length > 0) addTo(claimsByNumber(), publisher);
    },
    /** Describes the first port that another VM has. Undefined: all are free. */
    findTaken({ vmId, project, ports }: PortPublisher): string | undefined {
      for (const port of ports) {
        const other = claimsByNumber()
          .get(port.hostPort)
          ?.find((claim) => claim.publisher.vmId !== vmId && portsCollide(claim.port, port));
        if (other === undefined) continue;
        const owner = `${other.publisher.isService ? "service" : "VM"} ${other.publisher.vmName}`;
        const state = other.publisher.project === project ? `is published by ${owner}` : "is taken";
        return `port ${port.hostPort}/${port.protocol} ${state}, and a port belongs to one VM of the cluster`;
      }
      return undefined;
    },
  };
}

function addTo(claims: Map<number, Claim[]>, publisher: PortPublisher): void {
  for (const port of publisher.ports) claims.getOrInsertComputed(port.hostPort, () => []).push({ port, publisher });
}
