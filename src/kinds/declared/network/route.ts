/** A route sends the HTTP requests for a host name and a path to a service, or redirects them. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { type Route, RouteSchema, RouteService, type RouteSpec } from "#gen/api/blixard/v1/route_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { type Power, powerOfHost } from "#model/access/host-access.ts";
import { covers } from "#model/certificate/web-certificate.ts";
import { invalid } from "#model/names.ts";
import { MAXIMUM_HOST_LENGTH, MAXIMUM_PATH_LENGTH, parseHostName, parseRoutePath } from "#model/network/host-name.ts";
import type { NetworkRoute, RouteEntrance, RouteListener, RouteRedirect, ServicePort } from "#model/network/network.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import { planConnection } from "#model/network/plan-connection.ts";
import { whyNotServing } from "#model/network/service-members.ts";
import { choiceField, durationField, flagField, integerField, textField } from "#model/vm/vm-field-kinds.ts";
import { certificateKind, claimOfCoverage, namesOf } from "../certificate/certificate.ts";
import { stateForHost } from "../certificate/certificate-schedule.ts";
import { type Claim, defineKind, type Kind, type KindView, type ObjectOf } from "../../kind.ts";
import { findNetwork, objectsIn, useOfNetwork } from "./network.ts";
import { objectNotFound } from "../../object-errors.ts";
import { claimOfFloatingAddress, claimOfHost, claimOfListener, claimOfRoutePath } from "../ingress-claims.ts";
import { asServedIn, planFormer } from "./route-move.ts";
import { hostsOf, normalizeOptions, optionFields, optionNames } from "./route-options.ts";
import { ruleKind, ruleOf } from "./rule.ts";
import {
  claimOfServicePort,
  floatingAddressField,
  requireOutsideOf,
  serviceKind,
  serviceOf,
  vmsOf,
} from "./service.ts";

const DEFAULT_TIMEOUT_MS = 60_000;
const DEFAULT_SAMPLING = "1%";
const DEFAULT_PORTS = { http: 80, https: 443 } as const;

export const routeKind: Kind<Route> = defineKind({
  name: "route",
  plural: "routes",
  summary: "which service gets the HTTP requests for a host name and a path",
  example: ["shop", "--host", "shop.example.com", "--service", "web"],
  schema: RouteSchema,
  service: RouteService,
  fields: {
    host: textField({
      title: "Host",
      summary:
        "Name that clients call. In `*.example.com`, the star stands for one label. It needs the right host-names",
      placeholder: "NAME",
      maximumLength: MAXIMUM_HOST_LENGTH + 1,
      expectation: "a name such as shop.example.com",
    }),
    path: textField({
      title: "Path",
      summary: "Path prefix of the requests that the route gets. If several routes match, the longest path wins",
      otherwise: "/",
      placeholder: "PATH",
      maximumLength: MAXIMUM_PATH_LENGTH,
      expectation: "a path such as /api",
    }),
    service: textField({
      title: "Service",
      summary: "Name of the service whose VMs get the requests. A route needs this or a redirect",
      placeholder: "NAME",
      maximumLength: 63,
      pattern: /^[a-z0-9][a-z0-9-]*$/,
      expectation: "the name of a service",
    }),
    port: integerField({
      title: "Port",
      summary: "Port of the service",
      otherwise: "its first TCP port",
      placeholder: "PORT",
      minimum: 1,
      maximum: 65_535,
      default: 0,
    }),
    protocol: choiceField({
      title: "Protocol",
      summary: "Version of HTTP that the VMs get, without TLS. Requests of gRPC always use HTTP/2",
      choices: ["http1", "http2"],
      default: "http1",
    }),
    certificate: textField({
      title: "Certificate",
      summary: "Name of a certificate that covers the host. The route then answers HTTPS, and redirects HTTP",
      placeholder: "NAME",
      maximumLength: 63,
      pattern: /^[a-z0-9][a-z0-9-]*$/,
      expectation: "the name of a certificate",
    }),
    address: floatingAddressField,
    timeout: durationField({
      title: "Timeout",
      summary: "How long a VM may be silent before the client gets the status 504",
      otherwise: "1m",
      minimum: 1_000,
      maximum: 3_600_000,
    }),
    sampling: textField({
      title: "Sampling",
      summary: "Share of the route's requests for which the proxy begins a trace",
      otherwise: DEFAULT_SAMPLING,
      placeholder: "PERCENT",
      maximumLength: 8,
      pattern: /^(100|\d{1,2}(\.\d{1,4})?)%$/,
      expectation: "a percentage from 0% to 100%, such as 0.5%",
    }),
    ...optionFields,
    disabled: flagField({
      title: "Disabled",
      summary: "Keep the settings, but serve nothing, and let others have the host name and the address",
      default: false,
    }),
  },
  required: ["host"],
  changeable: [
    "host",
    "path",
    "service",
    "port",
    "protocol",
    "certificate",
    "address",
    "timeout",
    "sampling",
    ...optionNames,
    "disabled",
  ],
  normalize: (spec) =>
    normalizeOptions({
      ...spec,
      host: parseHostName(spec.host, "spec.host"),
      path: parseRoutePath(spec.path, "spec.path"),
    }),
  uses: ({ service, certificate }) => [
    ...(service === "" ? [] : [{ kind: serviceKind.name, name: service, field: "spec.service" }]),
    ...(certificate === "" ? [] : [{ kind: certificateKind.name, name: certificate, field: "spec.certificate" }]),
  ],
  powers: ({ host, aliases, address }): readonly Power[] => [
    powerOfHost("spec.host", host),
    ...aliases.map((alias) => powerOfHost("spec.aliases", alias)),
    ...(address === ""
      ? []
      : [{ right: "host-ports", field: "spec.address", value: address, floatingAddress: address } as const]),
  ],
  validate(route, view) {
    const { metadata, spec } = route;
    if (spec.disabled) return;
    requireCoverage(route, view);
    if (spec.redirect !== "") return;
    const service = findService(view, route);
    requireOutsideOf(findNetwork(view, metadata.project, service.spec.network), spec.address);
    if (portOf(spec, service) !== undefined) return;
    const problem = `service ${spec.service} has no TCP port${spec.port === 0 ? "" : ` ${spec.port}`}`;
    throw invalid(
      "spec.port",
      problem,
      `Name a port of the service, not of its VMs. It has ${service.spec.ports.join(", ")}.`,
    );
  },
  assign: (route, view, { before }) => ({
    certificateId: findCertificate(view, route)?.metadata.id ?? "",
    former: planFormer(route, before?.assigned?.former ?? before?.spec, view),
  }),
  claims,
  withoutClaims: (spec) => ({ ...spec, disabled: true }),
  status: statusOf,
  columns: [
    { title: "URL", text: ({ spec, status }) => urlOf(spec, status?.urlPort) },
    {
      title: "Service",
      text: ({ spec }) => spec.redirect || `${spec.service}${spec.port === 0 ? "" : `:${spec.port}`}`,
    },
    { title: "Floating address", text: ({ spec }) => spec.address },
    {
      title: "Serving",
      text({ spec, status }) {
        if (spec.disabled) return "disabled";
        return spec.redirect === "" ? `${status?.servingCount ?? 0} of ${status?.selectedCount ?? 0}` : "redirects";
      },
    },
  ],
  warnings,
  isFailing: hasNoBackend,
  delivery: {
    groups(route, view) {
      const { metadata, spec } = asServedIn(view, route);
      if (spec.redirect !== "") return [{ kind: routeKind.name, name: metadata.name }];
      return [useOfNetwork(view.object(serviceKind, metadata.project, spec.service)?.spec.network ?? "")];
    },
    isEverywhere: ({ spec }) => !spec.disabled,
    makesTelemetry: true,
  },
});

/** Returns undefined if the route serves nothing. */
export function routeOf(route: ObjectOf<Route>, service: ObjectOf<Service>): NetworkRoute | undefined {
  const { spec } = route;
  const port = portOf(spec, service);
  if (port === undefined || spec.disabled) return undefined;
  return {
    ...entranceOf(route),
    networkId: service.assigned?.networkId ?? "",
    serviceId: service.metadata.id,
    targetPort: port.targetPort,
    protocol: spec.protocol === "http2" ? "http2" : "http1",
    stripsPrefix: spec.stripPrefix,
    isSticky: spec.sticky,
    floatingAddress: spec.address || undefined,
    timeoutMs: spec.timeout === undefined ? DEFAULT_TIMEOUT_MS : durationMs(spec.timeout),
    samplingRatio: Number.parseFloat(spec.sampling || DEFAULT_SAMPLING) / 100,
  };
}

/** Returns undefined if the route does not redirect. */
export function redirectOf(route: ObjectOf<Route>): RouteRedirect | undefined {
  const { redirect: url, disabled } = route.spec;
  return url === "" || disabled ? undefined : { ...entranceOf(route), url };
}

function entranceOf({ metadata: { id, project, name }, spec, assigned }: ObjectOf<Route>): RouteEntrance {
  const { host, aliases, path, trustedProxies } = spec;
  return {
    id,
    project,
    name,
    host,
    aliases,
    path,
    trustedProxies,
    certificateId: assigned?.certificateId || undefined,
  };
}

/** @param port the result of `urlPortOf` */
export function urlOf(spec: RouteSpec, port: number | undefined): string {
  return `${urlSchemeOf(spec)}://${spec.host}${port ? `:${port}` : ""}${spec.path}`;
}

/** Returns 0 if the URL needs no port. If the nodes have different ones, any of them works, and it takes the lowest. */
export function urlPortOf(view: Pick<KindView, "nodes">, spec: RouteSpec): number {
  // Clients call the load balancer, whose port the cluster does not know.
  if (spec.trustedProxies.length > 0) return 0;
  const scheme = urlSchemeOf(spec);
  const listeners = view.nodes().flatMap(({ removed, routeListeners }) => (removed ? [] : routeListeners));
  const ports = listeners.filter((each) => each.scheme === scheme).map(({ port }) => port);
  return ports.length === 0 || ports.includes(DEFAULT_PORTS[scheme]) ? 0 : Math.min(...ports);
}

function urlSchemeOf({ certificate }: RouteSpec): RouteListener["scheme"] {
  return certificate === "" ? "http" : "https";
}

/** Returns the listeners of the nodes at which the route answers. */
export function schemesOf({ certificate }: RouteSpec): readonly RouteListener["scheme"][] {
  return certificate === "" ? ["http"] : ["http", "https"];
}

/** @throws BlixardError OBJECT_NOT_FOUND */
export function findService(view: KindView, { metadata: { project }, spec }: ObjectOf<Route>): ObjectOf<Service> {
  const service = view.object(serviceKind, project, spec.service);
  if (service !== undefined) return service;
  throw objectNotFound({ kind: serviceKind.name, project, name: spec.service }, "spec.service");
}

function findCertificate(view: KindView, { metadata, spec }: ObjectOf<Route>) {
  return view.object(certificateKind, metadata.project, spec.certificate);
}

function requireCoverage(route: ObjectOf<Route>, view: KindView): void {
  const certificate = findCertificate(view, route);
  const missing = certificate && hostsOf(route.spec).find((host) => !covers(namesOf(certificate), host));
  if (certificate === undefined || missing === undefined) return;
  const hint = `Its names are ${namesOf(certificate).join(", ")}. A star stands for exactly one label.`;
  throw invalid("spec.certificate", `certificate ${route.spec.certificate} does not cover ${missing}`, hint);
}

function portOf(spec: RouteSpec, service: ObjectOf<Service>): ServicePort | undefined {
  return serviceOf(service).ports.find(
    ({ protocol, port }) => protocol === "tcp" && (spec.port === 0 || spec.port === port),
  );
}

function claims({ metadata: { project }, spec }: ObjectOf<Route>): readonly Claim[] {
  if (spec.disabled) return [];
  const ofHost = (host: string): readonly Claim[] => [
    claimOfHost(project, host, host === spec.host ? "spec.host" : "spec.aliases"),
    claimOfRoutePath(project, `${host}${spec.path}`),
    ...(spec.certificate === "" ? [] : [{ ...claimOfCoverage(project, spec.certificate, host), sharedBy: project }]),
  ];
  return [
    ...hostsOf(spec).flatMap(ofHost),
    ...(spec.service === "" ? [] : [{ ...claimOfServicePort(project, spec.service, spec.port), sharedBy: project }]),
    ...schemesOf(spec).map((scheme) => claimOfListener(scheme, spec.address || undefined)),
    ...(spec.address === "" ? [] : [claimOfFloatingAddress(project, spec.address)]),
  ];
}

function statusOf(route: ObjectOf<Route>, view: KindView, nowMs: number) {
  const certificate = findCertificate(view, route);
  const states = hostsOf(route.spec).map((host) => (certificate ? stateForHost(certificate, host, nowMs) : ""));
  const certificateState = states.includes("pending") ? "pending" : (states[0] ?? "");
  const urlPort = urlPortOf(view, route.spec);
  if (route.spec.redirect !== "") return { certificateState, urlPort };
  const object = findService(view, route);
  const service = serviceOf(object);
  const network = findNetwork(view, route.metadata.project, object.spec.network);
  const targetPort = portOf(route.spec, object)?.targetPort ?? 0;
  const rules = objectsIn(view, ruleKind, network.metadata).map(ruleOf);
  const selected = vmsOf(view, service);
  const allowed = selected.filter(
    ({ intent }) =>
      planConnection(rules, { from: OUTSIDE, to: intent.spec.labels, protocol: "tcp", port: targetPort }).kind !==
      "refused",
  );
  return {
    network: network.metadata.name,
    targetPort,
    selectedCount: selected.length,
    refusingCount: selected.length - allowed.length,
    servingCount: allowed.filter((vm) => whyNotServing(service, vm) === "").length,
    certificateState,
    urlPort,
  };
}

/** Its clients get the status 503. */
export function hasNoBackend({ spec, assigned, status }: ObjectOf<Route>): boolean {
  return !spec.disabled && spec.redirect === "" && assigned?.former === undefined && status?.servingCount === 0;
}

/** Single VMs that do not serve are among the warnings of the service. */
function warnings({ metadata, spec, assigned, status }: ObjectOf<Route>): readonly string[] {
  if (spec.disabled) return [`It is disabled. \`blixard route update ${metadata.name} --reset disabled\` enables it.`];
  if (status?.certificateState === "pending" || status?.certificateState === "expired") {
    const problem =
      status.certificateState === "pending"
        ? "is not issued for its host yet, so clients cannot use HTTPS"
        : "has expired, so clients cannot connect";
    return [`Its certificate ${problem}. See \`blixard explain certificate ${spec.certificate}\`.`];
  }
  if (assigned?.former !== undefined)
    return [
      `No VM of service ${spec.service} serves yet, so service ${assigned.former.service} still gets the requests.`,
    ];
  if (spec.redirect !== "") return [];
  if (status?.selectedCount === 0)
    return [
      `Service ${spec.service} selects no VM now, so clients get the status 503. \`blixard service get ${spec.service}\` shows the labels that a VM needs.`,
    ];
  if (status?.servingCount === 0 && status.refusingCount === 0)
    return [
      `No VM of service ${spec.service} serves now, so clients get the status 503. \`blixard service get ${spec.service}\` says why.`,
    ];
  if (status === undefined || status.refusingCount === 0) return [];
  const { network, refusingCount, targetPort } = status;
  return [
    `Rules keep its clients from ${refusingCount} of the VMs of service ${spec.service}. Allow them with \`blixard network allow ${network} --from ${OUTSIDE} --to LABEL --port ${targetPort}\`.`,
  ];
}
