/** Turns the goal into all that a process of the proxy should have. Pure. */
import { BODY_FILTER_NAME } from "./body-filter.ts";
import {
  type BackendOptions,
  planBackend,
  planHead,
  planHttpFrontend,
  planScript,
  planServerOptions,
  planTcpFrontend,
  planUncountedRequests,
  type ProcessSettings,
} from "./plan-configuration.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import { listLineOf, planMaps, type ProxyMaps } from "./plan-maps.ts";
import type { ProxyGoal, ProxyRoute, ProxyService } from "./proxy-goal.ts";
import {
  type BackendName,
  backendNameOf,
  CERTIFICATE_LIST,
  frontendNameOf,
  lastResortNameOf,
  type Listener,
} from "./proxy-names.ts";

/** A section of the configuration. HAProxy cannot add or change one while it runs. */
export interface Part {
  readonly name: string;
  readonly text: string;
  /** Undefined: all projects share it. */
  readonly project: string | undefined;
  readonly networkIds: readonly string[];
}

export interface Frontend extends Part, Listener {
  /** Messages name it like this: "service web". */
  readonly title: string;
  readonly protocol: "http" | "https" | "tcp";
  readonly isFloating: boolean;
}

export interface Backend extends Part {
  readonly servers: readonly Server[];
}

export interface Server {
  readonly name: string;
  readonly address: string;
  /** The words after its name, in the configuration and in `add server`. */
  readonly definition: string;
  readonly isChecked: boolean;
}

export interface ProxyPlan extends ProxyMaps {
  readonly head: string;
  readonly script: string;
  readonly frontends: readonly Frontend[];
  readonly backends: readonly Backend[];
}

/** @param sourceOf returns the address from which the proxy reaches a network */
export function planProxy(
  goal: ProxyGoal,
  settings: ProcessSettings,
  sourceOf: (networkId: string) => string,
): ProxyPlan {
  const maps = planMaps(goal);
  const routes = Map.groupBy(goal.routes, ({ serviceId }) => serviceId);
  const backendCounts = new Map(
    Map.groupBy(goal.routes, ({ project }) => project)
      .entries()
      .map(([project, own]) => [project, countHttpBackends(own)]),
  );
  const needsHttp =
    goal.routes.length + goal.redirects.length > 0 ||
    goal.certificates.some(({ challenge }) => challenge !== undefined);
  return {
    ...maps,
    head: planHead(settings),
    script: planScript(settings),
    frontends: [
      ...(needsHttp ? planRouteFrontends("http", goal, settings) : []),
      ...(maps.certificates.length > 0 ? planRouteFrontends("https", goal, settings) : []),
      ...goal.services.flatMap((service) => planServiceFrontends(service, settings)),
    ],
    backends: goal.services.flatMap((service) => {
      const routed = routes.get(service.id) ?? [];
      const uncountedRequests = planUncountedRequests(backendCounts.get(service.project) ?? 0, settings);
      const users = [
        ["tcp", service.listeners],
        ["http1", routed],
        ["http2", routed],
      ] as const;
      return users.flatMap(([protocol, list]) =>
        [...new Set(list.map(({ targetPort }) => targetPort))].flatMap((targetPort) =>
          planServiceBackends(
            { protocol, serviceId: service.id, targetPort },
            service,
            sourceOf(service.networkId),
            settings,
            {
              hasStickyRoute: routed.some((route) => route.isSticky && route.targetPort === targetPort),
              uncountedRequests,
            },
          ),
        ),
      );
    }),
  };
}

/** Each routed port has one for HTTP/1.1, and one for HTTP/2. */
function countHttpBackends(routes: readonly ProxyRoute[]): number {
  return 2 * new Set(routes.map(({ serviceId, targetPort }) => `${serviceId} ${targetPort}`)).size;
}

function planRouteFrontends(
  protocol: "http" | "https",
  { routes, redirects }: ProxyGoal,
  settings: ProcessSettings,
): Frontend[] {
  const trustsBalancers = [...routes, ...redirects].some(({ trustedProxies = [] }) => trustedProxies.length > 0);
  const own = settings[protocol];
  const floating =
    own.hostAddress === ANY_ADDRESS ? [] : routes.flatMap(({ floatingAddress }) => floatingAddress ?? []);
  return [...new Set([own.hostAddress, ...floating])].map((hostAddress) => {
    const listener = { ...own, hostAddress };
    const name = frontendNameOf(protocol, listener);
    const isFloating = floating.includes(hostAddress);
    const served = routes
      .filter(({ floatingAddress }) => !isFloating || floatingAddress === hostAddress)
      .filter(({ certificateId }) => protocol === "http" || certificateId !== undefined);
    return {
      ...{ ...listener, name, protocol, isFloating, title: "routes" },
      text: planHttpFrontend(name, protocol, listener, settings, trustsBalancers),
      project: isFloating ? served[0]?.project : undefined,
      networkIds: [...new Set(served.map(({ networkId }) => networkId))],
    };
  });
}

function planServiceFrontends(
  { id: serviceId, project, networkId, ...service }: ProxyService,
  settings: ProcessSettings,
): Frontend[] {
  return service.listeners.map(({ targetPort, ...listener }) => {
    const name = frontendNameOf("tcp", listener);
    const text = planTcpFrontend(name, listener, { protocol: "tcp", serviceId, targetPort }, settings);
    return {
      ...listener,
      name,
      protocol: "tcp",
      text,
      title: `service ${service.name}`,
      project,
      networkIds: [networkId],
    };
  });
}

/** HAProxy has one timeout for all connections of a backend, so patience needs a second one. */
function planServiceBackends(
  of: BackendName,
  service: ProxyService,
  source: string,
  settings: ProcessSettings,
  options: BackendOptions,
): readonly Backend[] {
  const { checked, lastResort, patient } = planServerOptions(of, service, source);
  const serverOf = (name: string, address: string, words: string): Server => ({
    name,
    address,
    definition: `${address}:${of.targetPort} ${words}`,
    isChecked: words === checked,
  });
  const backendOf = (backend: BackendName, servers: readonly Server[]): Backend => ({
    name: backendNameOf(backend),
    // The options of a server cannot change either. As a comment, they make the section differ when they do.
    text: `${planBackend(backend, service, settings, options)}  # ${checked}\n`,
    project: service.project,
    networkIds: [service.networkId],
    servers,
  });
  const usual = service.members.flatMap(({ id, address }) => [
    serverOf(id, address, checked),
    // Without it, a service's only VM would get no connection for a second after each one that failed.
    serverOf(lastResortNameOf(id), address, lastResort),
  ]);
  const moving = service.isMoving ? service.members.map(({ id, address }) => serverOf(id, address, patient)) : [];
  return [backendOf(of, usual), backendOf({ ...of, isPatient: true }, moving)];
}

/** Returns what a new process reads. */
export function planFiles({ head, script, frontends, backends, maps, certificates }: ProxyPlan) {
  const withServers = ({ text, servers }: Backend): string =>
    `${text}${servers.map(({ name, definition }) => `  server ${name} ${definition}\n`).join("")}`;
  return {
    configuration: [head, ...frontends.map(({ text }) => text), ...backends.map(withServers)].join(""),
    files: new Map([
      ...[...maps].map(
        ([name, entries]) => [name, [...entries].map(([key, value]) => `${key} ${value}\n`).join("")] as const,
      ),
      [BODY_FILTER_NAME, script],
      [CERTIFICATE_LIST, certificates.map(listLineOf).join("")],
      ...certificates.map(({ fileName, pem }) => [fileName, pem] as const),
    ]),
  };
}
