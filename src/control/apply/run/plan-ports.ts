/**
 * Finds the ports that the nodes must have open for the objects of an apply, and judges what the nodes say about them. Pure.
 *
 * Whether a program listens behind a port is left to its check, because many files publish a port that is seldom used.
 */
import { routeKind, schemesOf } from "#kinds/declared/network/route.ts";
import { hostPortsOf, serviceKind } from "#kinds/declared/network/service.ts";
import type { ObjectName } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import type { Node } from "#model/cluster/node.ts";
import { hasFeature } from "#model/cluster/rolling-upgrade.ts";
import type { HostListener, ListenerState } from "#model/network/host-listener.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Authorship } from "./authorship.ts";
import type { Failure } from "./plan-next.ts";

export interface WantedPort {
  readonly object: ObjectName;
  readonly node: Node;
  readonly listener: HostListener;
  /** The apply has written or started the object, so a closed port rolls it back. */
  readonly isOwn: boolean;
}

export interface ObservedPort extends WantedPort {
  readonly state: ListenerState;
}

/** A node that is down has no clients. The node that holds a floating address is chosen among those that have its ports. */
export function findWantedPorts(
  view: StoreView,
  objects: readonly ObjectName[],
  authorship: Authorship,
): readonly WantedPort[] {
  const nodes = view
    .nodes()
    .filter((node) => node.alive && !node.removed && node.tunnel !== undefined && hasFeature(node, "listenerStates"));
  return objects.flatMap((object) => {
    const { change, listenersOn } = portsOf(view, object) ?? {};
    const isOwn = authorship.includes(change);
    return nodes.flatMap((node) => (listenersOn?.(node) ?? []).map((listener) => ({ object, node, listener, isOwn })));
  });
}

interface PortsOfObject {
  readonly change: Parameters<Authorship["includes"]>[0];
  readonly listenersOn: (node: Node) => readonly HostListener[];
}

function portsOf(view: StoreView, { kind, project, name }: ObjectName): PortsOfObject | undefined {
  if (kind === "vm") {
    const vm = view.findVm(name, project);
    const ports = vm?.status.publishedPorts.filter(({ isOnEveryNode }) => isOnEveryNode === true) ?? [];
    return { change: vm?.intent.operations[0], listenersOn: () => ports };
  }
  const service = kind === serviceKind.name ? view.object(serviceKind, project, name) : undefined;
  if (service !== undefined) {
    const ports = hostPortsOf({ ...service.spec, address: "" });
    return { change: service.metadata.updated, listenersOn: () => ports };
  }
  const route = kind === routeKind.name ? view.object(routeKind, project, name) : undefined;
  if (route === undefined || route.spec.disabled || route.spec.address !== "") return undefined;
  return {
    change: route.metadata.updated,
    listenersOn: ({ routeListeners }) =>
      routeListeners
        .filter(({ scheme }) => schemesOf(route.spec).includes(scheme))
        .map(({ scheme, address, port }) => ({ protocol: scheme, hostAddress: address, hostPort: port })),
  };
}

export function keyOfListener({ protocol, hostAddress, hostPort }: HostListener): string {
  return `${protocol} ${hostAddress}:${hostPort}`;
}

/** Returns the ports that do not answer. Those with a known cause come first, and among them those of the apply. */
export function findClosedPorts(observed: readonly ObservedPort[]): readonly ObservedPort[] {
  const open = Map.groupBy(
    observed.filter(({ state }) => state.kind === "open"),
    ({ listener }) => keyOfListener(listener),
  );
  const rankOf = ({ state, isOwn }: ObservedPort): number => (state.kind === "closed" ? Number(!isOwn) : 2);
  return (
    observed
      // A node opens the port for HTTPS only when the first certificate is issued.
      .filter(
        ({ state, listener }) => state.kind === "closed" || (state.kind === "unknown" && listener.protocol !== "https"),
      )
      .filter(
        ({ node, listener }) => !open.get(keyOfListener(listener))?.some((each) => sharesMachine(node, each.node)),
      )
      .toSorted((a, b) => rankOf(a) - rankOf(b))
  );
}

/** Only one of the nodes of a machine can have a port. */
function sharesMachine(one: Node, other: Node): boolean {
  const address = other.tunnel?.address ?? "";
  return address.startsWith("127.") || address === one.tunnel?.address || one.hostAddresses.includes(address);
}

export function describePort({ listener: { protocol, hostPort }, node }: WantedPort): string {
  return `port ${hostPort}/${protocol === "udp" ? "udp" : "tcp"} on node ${node.id}`;
}

export function failureOfPort(port: WantedPort, cause: string): Failure {
  return {
    message: `${titleOfObject(port.object)}: ${describePort(port)} does not answer: ${cause}`,
    code: "PORT_TAKEN",
    project: port.object.project,
    hint: "Free the port, which an old container may still have, or publish another one. Then apply the file again.",
  };
}
