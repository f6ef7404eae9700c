/** Published ports and routes. A port answers where it would with Docker, on every node, and nowhere else. */
import { isIPv4, isIPv6 } from "node:net";
import { MAXIMUM_SERVICE_PORTS } from "#model/network/service-ports.ts";
import { ANY_ADDRESS, isOnEveryMachine, MAXIMUM_PUBLISHED_PORTS, type PublishedPort } from "#model/vm/vm-network.ts";
import { parsePublishedPorts } from "../../vm/vm-input.ts";
import {
  entriesOf,
  flagOf,
  itemsOf,
  numberOf,
  type Origin,
  textOf,
  textsOf,
  type Value,
  valueAt,
} from "../read/value.ts";
import type { Machine } from "./machines.ts";
import { objectName } from "./names.ts";
import type { Service } from "./services.ts";
import type { Table } from "./tables.ts";
import type { Translation } from "./translation.ts";
import { SERVICE_LABEL } from "#model/compose-labels.ts";

export interface Port extends PublishedPort {
  readonly service: Service;
  readonly origin: Origin;
}

export function readPorts(translation: Translation, service: Service): readonly Port[] {
  const ports = entriesOf(service.value, "ports").flatMap(([, origin]) =>
    readPort(translation, origin).map((port) => ({
      ...port,
      hostPort: hostPortOf(translation, port),
      service,
      origin,
    })),
  );
  // `127.0.0.1` and `::1` have become the same.
  return [
    ...new Map(
      ports.map((port) => [`${port.hostAddress} ${port.hostPort} ${port.guestPort} ${port.protocol}`, port]),
    ).values(),
  ];
}

function addressOf({ hostAddress, hostPort, protocol }: PublishedPort): string {
  return `${hostAddress}:${hostPort}/${protocol}`;
}

function hostPortOf(translation: Translation, port: PublishedPort): number {
  return port.hostPort === 0 ? 0 : Number(translation.substituteFor(addressOf(port)) ?? port.hostPort);
}

const USUAL_SCHEMES: Readonly<Record<number, string>> = { 80: "http", 443: "https" };

function usualSchemeOf({ hostAddress, hostPort, protocol }: PublishedPort): string | undefined {
  return protocol === "tcp" && isOnEveryMachine(hostAddress) ? USUAL_SCHEMES[hostPort] : undefined;
}

/** Docker still needs `80:80` in a file whose service has got a route. So the route takes that port's place. */
export function withoutRoutedPorts(
  { options, report }: Translation,
  { services }: Machine,
  ports: readonly Port[],
): readonly Port[] {
  const routes = services.flatMap(({ settings }) => itemsOf(settings, "route"));
  const hasHttps = routes.some(
    (route) => flagOf(route, "https") !== false || valueAt(route, "certificate") !== undefined,
  );
  return ports.filter((port) => {
    const scheme = options.portUses ? options.portUses.routePorts[addressOf(port)] : usualSchemeOf(port);
    const isRouted = scheme === "http" ? routes.length > 0 : scheme === "https" && hasHttps;
    if (isRouted)
      report.note(port.origin, `its route answers at port ${port.hostPort} instead, and only for its host names`);
    return !isRouted;
  });
}

/**
 * The members of a group cannot have a fixed port themselves. A VM could give one up only by a restart, so it also leaves
 * those to a service that a route may take over. Only a VM that release 0.2.0 has given such a port keeps it.
 */
export function needsService({ options }: Translation, kind: string, port: Port): boolean {
  if (kind === "group") return port.hostPort !== 0;
  return (
    kind === "vm" && usualSchemeOf(port) !== undefined && options.portUses?.vmPorts.includes(addressOf(port)) !== true
  );
}

function readPort({ report }: Translation, port: Value): readonly PublishedPort[] {
  const given = textOf(port, "host_ip") || ANY_ADDRESS;
  const address = given === "::1" ? "127.0.0.1" : given;
  if (isIPv6(address))
    return report.note(port, "the port is left out, because only IPv4 addresses can be published") ?? [];
  const [target, protocol] = [textOf(port, "target"), textOf(port, "protocol").toLowerCase() || "tcp"];
  // For one port, Docker takes a free one from a range.
  const published =
    (target.includes("-") ? textOf(port, "published") : textOf(port, "published").split("-", 1)[0]) || "0";
  const ports = isIPv4(address) ? parsePublishedPorts(`${address}:${published}:${target}/${protocol}`) : undefined;
  if (ports === undefined)
    return (
      report.refuse(
        port,
        "expected an IP address, ports from 1 to 65535 in ranges of the same length, and tcp or udp",
      ) ?? []
    );
  if (ports.length <= MAXIMUM_PUBLISHED_PORTS) return ports;
  return (
    report.refuse(
      port,
      `the range has ${ports.length} ports, and a VM can publish ${MAXIMUM_PUBLISHED_PORTS}. Let the program use fewer.`,
    ) ?? []
  );
}

/** Programs of one VM share its ports. */
export function refuseSharedPorts({ report }: Translation, ports: readonly Port[]): void {
  const listeners = new Map<string, Service>();
  for (const { service, guestPort, protocol, origin } of ports) {
    const first = listeners.getOrInsert(`${guestPort}/${protocol}`, service);
    if (first !== service)
      report.refuse(
        origin,
        `${first.name} also listens at port ${guestPort}, and runs in the same VM because they share data. Give one of them another port.`,
      );
  }
}

function declareService(translation: Translation, machine: Machine, suffix: string, origin: Origin): Table {
  translation.attribute(machine.services[0].name, "service", `${machine.name}-${suffix}`);
  const table = translation.declare("service", `${machine.name}-${suffix}`, origin, machine.name);
  table.set("network", translation.prefix);
  table.set("select", `${SERVICE_LABEL}=${machine.name}`);
  return table;
}

const suffixOf = ({ protocol }: Port): string => (protocol === "udp" ? "/udp" : "");

export function publishedText(port: Port): string {
  return `${port.hostAddress}:${port.hostPort}:${port.guestPort}${suffixOf(port)}`;
}

/** A service has the ports of the nodes as its own. */
export function publishByServices(translation: Translation, machine: Machine, ports: readonly Port[]): void {
  for (let start = 0; start < ports.length; start += MAXIMUM_SERVICE_PORTS) {
    const some = ports.slice(start, start + MAXIMUM_SERVICE_PORTS);
    const suffix = start === 0 ? "ports" : `ports-${start / MAXIMUM_SERVICE_PORTS + 1}`;
    const table = declareService(translation, machine, suffix, some[0]?.origin ?? machine.services[0].value);
    table.set(
      "port",
      some.map((port) => `${port.hostPort}:${port.guestPort}${suffixOf(port)}`),
    );
    table.set(
      "publish",
      some.map((port) => `${port.hostAddress}:${port.hostPort}${suffixOf(port)}`),
    );
  }
}

/** Returns whether the machine has any. */
export function declareRoutes(translation: Translation, machine: Machine): boolean {
  const { prefix, report } = translation;
  const routes = machine.services.flatMap((service) =>
    itemsOf(service.settings, "route").map((route) => ({ service, route })),
  );
  const ports = new Set<number>();
  for (const { service, route } of routes) {
    const [written, path] = [textOf(route, "host"), textOf(route, "path")];
    const substituteFor = (name: string) =>
      translation.substituteFor(`${name.toLowerCase()}${path.replace(/\/$/, "") || "/"}`);
    const [host, isRedirect] = [substituteFor(written) ?? written, valueAt(route, "redirect") !== undefined];
    const writtenAliases = [textOf(route, "alias"), ...textsOf(route, "alias")].filter(Boolean);
    const aliases = writtenAliases.map((alias) => substituteFor(alias) ?? alias);
    // The certificate and the floating address of the first stack do not suit other names.
    const isSubstituted = host !== written || aliases.some((alias) => !writtenAliases.includes(alias));
    const replacedKeys = ["host", "port", "https", ...(isSubstituted ? ["alias", "certificate", "address"] : [])];
    const port = numberOf(route, "port") ?? onlyPortOf(service.value);
    if (host === "") report.refuse(route, 'a route needs "host"');
    const table = translation.declare("route", objectName(prefix, host, path), route);
    translation.attribute(service.name, "route", objectName(prefix, host, path));
    table.set("host", host);
    if (isSubstituted) table.set("alias", aliases);
    if (port !== undefined && !isRedirect) {
      declareService(translation, machine, "routes", route).set("port", [...ports.add(port)]);
      table.set("service", `${machine.name}-routes`);
      table.set("port", port);
    } else if (!isRedirect)
      report.refuse(route, "the port of the program is not clear. Write { host: NAME, port: NUMBER }.");
    if (flagOf(route, "https") !== false && (isSubstituted || valueAt(route, "certificate") === undefined)) {
      const hosts = [host, ...aliases];
      translation.attribute(service.name, "certificate", objectName(prefix, host));
      translation.declare("certificate", objectName(prefix, host), route, hosts.join()).set("hosts", hosts);
      table.set("certificate", objectName(prefix, host));
    }
    translation.passOn(
      "route",
      table,
      entriesOf(route).filter(([name]) => !replacedKeys.includes(name)),
    );
  }
  return routes.length > 0;
}

function onlyPortOf(service: Value): number | undefined {
  const published = entriesOf(service, "ports").filter(([, port]) => textOf(port, "protocol") !== "udp");
  const texts = [...published.map(([, port]) => textOf(port, "target")), ...textsOf(service, "expose")];
  const [only, other] = new Set(
    texts.filter((text) => !text.endsWith("/udp")).map((text) => Number(text.replace(/\/tcp$/, ""))),
  );
  return other === undefined && Number.isInteger(only) ? only : undefined;
}
