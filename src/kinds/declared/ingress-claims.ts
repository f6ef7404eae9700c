/**
 * Claims on the ways into the cluster: ports, host names and floating addresses. They can overlap or be shared. Pure.
 *
 * Ports 80 and 443 are not always reserved, because that would take them from clusters that run their own proxy.
 */
import type { HostPort } from "#model/cluster/own-ports.ts";
import type { RouteListener } from "#model/network/network.ts";
import { ANY_ADDRESS, isOnEveryMachine } from "#model/vm/vm-network.ts";
import { WHOLE } from "../claims.ts";
import type { Claim, KindView } from "../kind.ts";

const PORT = "host-port";
const LISTENER = "route-listener";
const ON_NODES = "nodes";

/** A port at 0.0.0.0 is taken at all addresses, also at floating ones. */
export function claimOfPort(field: string, port: HostPort & { readonly hostAddress: string }): Claim {
  const value = `${port.hostPort}/${port.protocol}`;
  return { scope: PORT, value, part: partOf(port.hostAddress), field, description: `the port ${value}` };
}

/** All of loopback counts as one address, because `ownTunnelIdOf` relies on the port's number alone. */
function partOf(address: string): string {
  if (address === ANY_ADDRESS) return WHOLE;
  return isOnEveryMachine(address) ? "127.0.0.1" : address;
}

/** The first label is the part, so a wildcard collides with all the names that it stands for. */
export function claimOfHost(project: string, host: string, field: string): Claim {
  const [part = "", ...rest] = host.split(".");
  const description = part === WHOLE ? `a host name in ${host}` : `the host name ${host}`;
  const hint = "A host name belongs to one project. Choose another one, or ask an admin of the cluster.";
  return { scope: "host-name", value: rest.join("."), part, sharedBy: project, field, description, hint };
}

/**
 * In a scope of the cluster, a refusal would reveal the paths of other projects.
 * @param value the host name with the path
 */
export function claimOfRoutePath(project: string, value: string): Claim {
  const hint = "Choose another host name or path.";
  return { scope: `route-in-${project}`, value, field: "spec.path", description: value, hint };
}

export function claimOfFloatingAddress(project: string, value: string): Claim {
  const description = `the address ${value}`;
  return { scope: "lan-address", value, part: WHOLE, sharedBy: project, field: "spec.address", description };
}

/** It names no port, because that is in the configuration of each node, and can change. See `rivalsOf`. */
export function claimOfListener(scheme: RouteListener["scheme"], floatingAddress?: string): Claim {
  const description = `the port for ${scheme.toUpperCase()}`;
  return { scope: LISTENER, value: scheme, part: floatingAddress ?? ON_NODES, description };
}

/** Returns what nobody else may hold while an object takes the claim. Usually, that is the claim itself. */
export function rivalsOf(view: Pick<KindView, "nodes">, claim: Claim): readonly Claim[] {
  const { scope, value, part = WHOLE } = claim;
  if (scope !== PORT && scope !== LISTENER) return [claim];
  const all = view.nodes().flatMap(({ removed, routeListeners }) => (removed ? [] : routeListeners));
  const listeners = [...new Map(all.map((each) => [`${each.scheme} ${each.address} ${each.port}`, each])).values()];
  if (scope === PORT) {
    const hint = "Routes answer at this port. Choose another one, or create a route.";
    const routed = listeners
      .filter(({ port }) => value === `${port}/tcp`)
      .map(({ scheme, address }) => ({
        ...claim,
        scope: LISTENER,
        value: scheme,
        part: address === ANY_ADDRESS || partOf(address) === part ? WHOLE : part,
        hint,
      }));
    return [claim, ...routed];
  }
  const hint = `Routes need this port. Publish its user at another one, or change network.${value}_listen on the nodes.`;
  return listeners
    .filter(({ scheme }) => scheme === value)
    .flatMap(({ address, port }) =>
      (part === ON_NODES ? [address] : [address, part]).map((hostAddress) => ({
        ...claimOfPort("spec", { hostAddress, hostPort: port, protocol: "tcp" }),
        hint,
      })),
    );
}
