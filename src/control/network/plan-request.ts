/**
 * The way of a request for a URL, as far as the store knows it. Pure.
 *
 *   name ─► certificate ─► egress of a guest ─► route ─► service and its members ─► rule
 */
import type { Network } from "#gen/api/blixard/v1/network_pb.ts";
import type { Route } from "#gen/api/blixard/v1/route_pb.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { uncoveredHosts } from "#kinds/declared/certificate/certificate-schedule.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { findNetwork } from "#kinds/declared/network/network.ts";
import { findService, redirectOf, routeKind, routeOf } from "#kinds/declared/network/route.ts";
import { asServedIn } from "#kinds/declared/network/route-move.ts";
import { hostsOf } from "#kinds/declared/network/route-options.ts";
import { hostPortsOf, serviceKind } from "#kinds/declared/network/service.ts";
import type { Node } from "#model/cluster/node.ts";
import { coversHost, matchRoute, perHost } from "#model/network/match-route.ts";
import type { NetworkRoute, RouteListener, RouteRedirect } from "#model/network/network.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import type { Vm } from "#model/vm/vm.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import { minuteText, timeFromMessage } from "#wire/common-codec.ts";
import {
  blocked,
  command,
  hostPortsOfVm,
  listed,
  passed,
  planWay,
  type Step,
  type View,
  type WantedConnection,
  type Way,
  wayToMembers,
  wayToPublishedPort,
} from "./plan-way.ts";

export interface WantedRequest extends WantedConnection {
  readonly scheme: RouteListener["scheme"];
  readonly path: string;
  /** The caller has resolved the name. A server's resolver may see other names, which are not for every user. */
  readonly addresses: readonly string[];
}

/** The proxies of these nodes may get the request. */
export interface RequestEntrance {
  readonly network: ObjectOf<Network>;
  /** Empty: any node. */
  readonly nodeIds: readonly string[];
  /** The name leads to this floating address. */
  readonly floatingAddress: string | undefined;
}

export function planRequest(
  view: View,
  wanted: WantedRequest,
  nowMs: number,
): Way & { readonly entrance?: RequestEntrance } {
  const { project, host, source, addresses } = wanted;
  // Other projects' routes are not the caller's to see.
  const all = Array.from(view.objects(routeKind, { project }), (route) => asServedIn(view, route));
  const ofHost = all.filter(({ spec }) => hostsOf(spec).some((name) => coversHost(name, host)));
  if (ofHost.length === 0 && source !== OUTSIDE) return planWay(view, wanted);
  const nodes = view.nodes().filter(({ removed }) => !removed);
  const called = nodes.filter((node) => node.addresses.some((address) => addresses.includes(address)));
  const isRouted =
    ofHost.length > 0 && nodes.some((node) => node.routeListeners.some(({ port }) => port === wanted.port));
  const published = source === OUTSIDE && !isRouted ? wayToPublisher(view, wanted, called) : undefined;
  if (published !== undefined) return published;
  const served = ofHost.flatMap((object) => {
    const route = object.spec.redirect === "" ? routeOf(object, findService(view, object)) : redirectOf(object);
    return route === undefined ? [] : perHost({ ...route, object });
  });
  const route = matchRoute(served, wanted);
  if (route === undefined) return { steps: [missingRoute(wanted, ofHost)], targets: [] };

  const { object } = route;
  const floatingAddress = addresses.find((address) => address === object.spec.address);
  const onward = wayFromRoute(view, wanted, route);
  // The handshake knows no path, so the certificate of any route of the host will do.
  const handshakes = [route, ...(wanted.scheme === "https" ? served : [])].map((each) =>
    certificateSteps(view, wanted, each.object, nowMs),
  );
  const steps = [
    nameStep(wanted, called, object.spec.address || undefined),
    ...listenerSteps(wanted, called, nodes, floatingAddress !== undefined),
    ...(handshakes.find((each) => each.every(({ result }) => result !== "blocked")) ?? handshakes[0] ?? []),
    ...(source === OUTSIDE ? [] : [egressStep(view, wanted, source)]),
    { ...passed("route", `route ${route.name} ${onward.action}`), change: object.metadata.updated },
    ...onward.steps,
  ];
  const obstacle = steps.findIndex(({ result }) => result === "blocked");
  if (obstacle !== -1) return { steps: steps.slice(0, obstacle + 1), targets: [] };
  const { network, targets } = onward;
  return {
    steps,
    targets,
    ...(network && { entrance: { network, nodeIds: called.map(({ id }) => id), floatingAddress } }),
  };
}

function wayFromRoute(
  view: View,
  wanted: WantedRequest,
  route: (NetworkRoute | RouteRedirect) & { readonly object: ObjectOf<Route> },
): Way & { readonly action: string; readonly network?: ObjectOf<Network> } {
  const place = `${route.host}${route.path}`;
  if ("url" in route) return { action: `redirects ${place} to ${route.url}`, steps: [], targets: [] };
  const service = findService(view, route.object);
  const network = findNetwork(view, wanted.project, service.spec.network);
  const members = wayToMembers(view, network, { ...wanted, source: OUTSIDE, port: route.targetPort }, service);
  return { ...members, action: `sends ${place} to service ${service.metadata.name}`, network };
}

/** Returns undefined unless a service or a VM of the project publishes the port of the URL. */
function wayToPublisher(view: View, wanted: WantedRequest, called: readonly Node[]): Way | undefined {
  const { project, port, addresses } = wanted;
  const all = [
    ...view.objects(serviceKind, { project }).flatMap(({ metadata: { name }, spec }) =>
      hostPortsOf(spec).map((each) => ({
        ...each,
        owner: `service ${name}`,
        floatingAddress: spec.address || undefined,
        follow: () => planWay(view, { ...wanted, host: name }),
      })),
    ),
    ...view.vmsByName(project).flatMap((vm) =>
      hostPortsOfVm(vm).map((each) => ({
        ...each,
        owner: `VM ${vm.intent.name}`,
        floatingAddress: undefined,
        follow: () => wayToPublishedPort(view, wanted, vm, each.hostAddress),
      })),
    ),
  ].filter(({ protocol, hostPort }) => protocol === "tcp" && hostPort === port);
  const exact = all.find(({ hostAddress }) => addresses.includes(hostAddress));
  if (exact !== undefined) return exact.follow();
  const found = all.find(({ hostAddress }) => hostAddress === ANY_ADDRESS) ?? all[0];
  if (found === undefined) return undefined;
  const { owner, hostAddress, floatingAddress } = found;
  // A router before the nodes may translate the address, but not to loopback.
  if (hostAddress !== ANY_ADDRESS && (called.length > 0 || hostAddress.startsWith("127."))) {
    const hint = `Call it there, or publish it at ${ANY_ADDRESS}:${port}.`;
    return { steps: [blocked("service", `${owner} publishes port ${port} only at ${hostAddress}`, hint)], targets: [] };
  }
  const way = found.follow();
  return way && { ...way, steps: [nameStep(wanted, called, floatingAddress), ...way.steps] };
}

function missingRoute({ project, host, path }: WantedRequest, ofHost: readonly ObjectOf<Route>[]): Step {
  const disabled = matchRoute(
    ofHost.flatMap(({ spec, metadata }) => perHost({ ...spec, metadata })),
    { host, path },
  )?.metadata;
  if (disabled !== undefined) {
    const hint = `Enable it with ${command(project, `route update ${disabled.name} --reset disabled`)}.`;
    return { ...blocked("route", `route ${disabled.name} is disabled`, hint), change: disabled.updated };
  }
  const hint = `Add one with ${command(project, `route create NAME --host ${host} --service SERVICE`)}.`;
  if (ofHost.length === 0) return blocked("route", `project ${project} has no route for ${host}`, hint);
  const paths = listed(ofHost.map(({ spec }) => spec.path));
  return blocked("route", `no route for ${host} has the path ${path}; they have ${paths}`, hint);
}

/** A name is never an obstacle, because clients may have another resolver, or a load balancer before the nodes. */
function nameStep(
  { host, addresses }: WantedRequest,
  called: readonly Node[],
  floatingAddress: string | undefined,
): Step {
  const unknown = (message: string, hint: string): Step => ({ stage: "name", result: "unknown", message, hint });
  const record = `Give it an A record with ${floatingAddress ?? "the addresses of nodes"}`;
  if (addresses.length === 0) return unknown(`${host} has no IPv4 address here`, `${record}.`);
  const foreign = addresses.find(
    (address) => address !== floatingAddress && !called.some((node) => node.addresses.includes(address)),
  );
  if (foreign?.startsWith("127."))
    return unknown(`${host} is ${foreign}, which works only on a node itself`, `${record}.`);
  if (foreign !== undefined) {
    const message = `${host} is ${foreign}, which is neither a node nor its floating address`;
    return unknown(message, `${record}, unless a router or a load balancer forwards that address.`);
  }
  return passed(
    "name",
    `${host} leads to ${listed(called.map(({ id }) => id)) || `the floating address ${floatingAddress}`}`,
  );
}

function listenerSteps(
  { scheme, port, addresses }: WantedRequest,
  called: readonly Node[],
  nodes: readonly Node[],
  isFloating: boolean,
): readonly Step[] {
  const listenersOf = (node: Node) => node.routeListeners.filter((each) => each.scheme === scheme);
  const answers = (node: Node): boolean =>
    listenersOf(node).some(
      (each) => each.port === port && (called.length === 0 || [ANY_ADDRESS, ...addresses].includes(each.address)),
    );
  if (called.length === 0 && nodes.some(answers)) return [];
  const deaf = (called.length > 0 ? called : nodes).find((node) => !answers(node));
  if (deaf === undefined) return [];
  const [own] = listenersOf(deaf);
  if (own === undefined)
    return [blocked("proxy", `${deaf.id} cannot serve routes`, `Run \`blixard node doctor\` on ${deaf.id}.`)];
  const message = `${deaf.id} answers ${scheme.toUpperCase()} only at ${own.address}:${own.port}`;
  const step = blocked("proxy", message, `Call it there, or change network.${scheme}_listen in its configuration.`);
  // A router before the nodes may translate the port.
  return [called.length > 0 || isFloating ? step : { ...step, result: "unknown" }];
}

function certificateSteps(
  view: View,
  { project, host, scheme }: WantedRequest,
  route: ObjectOf<Route>,
  nowMs: number,
): readonly Step[] {
  const certificate = view.object(certificateKind, project, route.spec.certificate);
  if (certificate === undefined) {
    const { name } = route.metadata;
    const hint = `Call it with http://, or run ${command(project, `route update ${name} --certificate NAME`)}.`;
    return scheme === "http" ? [] : [blocked("tls", `route ${name} has no certificate`, hint)];
  }
  if (scheme === "http" && uncoveredHosts(certificate).includes(host))
    return [passed("proxy", `the proxy answers without TLS until certificate ${route.spec.certificate} is issued`)];
  const redirect = scheme === "http" ? [passed("proxy", "the proxy redirects the client to HTTPS")] : [];
  const { name, updated: change } = certificate.metadata;
  const { served, order, obstacle } = certificate.assigned ?? {};
  const stop = (problem: string): readonly Step[] => {
    const hint = obstacle || `${command(project, `certificate get ${name}`)} says what to do.`;
    const cause = order?.problem ? `. Its last order failed: ${order.problem}` : "";
    const summary = `certificate ${name} ${problem}`;
    return [...redirect, { ...blocked("tls", `${summary}${cause}`, hint), summary, change }];
  };
  if (!served?.names.some((each) => coversHost(each, host))) return stop(`is not issued for ${host} yet`);
  const expiry = minuteText(served.expiryTime);
  if (timeFromMessage(served.expiryTime) <= nowMs) return stop(`expired at ${expiry}`);
  return [
    ...redirect,
    passed("tls", `certificate ${name} covers ${host} until ${expiry}. Its issuer is "${served.issuer}"`),
  ];
}

/** A guest's request leaves through egress, and comes back as that of a client outside. */
function egressStep(view: View, wanted: WantedRequest, { intent }: Vm): Step {
  const hosts = wanted.addresses.length === 0 ? [wanted.host] : wanted.addresses;
  const obstacle = hosts
    .flatMap((host) => planWay(view, { ...wanted, host }).steps)
    .find(({ result }) => result === "blocked");
  return obstacle === undefined
    ? passed("source", `${intent.name} calls it through egress, as a client outside`)
    : { ...obstacle, stage: "source" };
}
