/** The ports of a service as users write them. Pure. */
import { describe, invalid } from "../names.ts";
import type { ServicePort } from "./network.ts";
import { readPublished } from "./network-texts.ts";

export const MAXIMUM_SERVICE_PORTS = 16;

export interface PortSettings {
  /** `PORT[:TARGET][/PROTOCOL]` */
  readonly ports: readonly string[];
  /** `[ADDRESS:]HOST_PORT[:PORT][/PROTOCOL]` */
  readonly publish: readonly string[];
  /** The target of the only port, or 0. */
  readonly targetPort: number;
  /** It applies to the ports that name none. */
  readonly protocol: string;
}

/** `80` or `53/udp` */
export function servicePortText({ port, protocol }: Pick<ServicePort, "port" | "protocol">): string {
  return protocol === "udp" ? `${port}/udp` : String(port);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseServicePorts(settings: PortSettings): readonly ServicePort[] {
  const { length } = settings.ports;
  if (length > MAXIMUM_SERVICE_PORTS)
    throw invalid("spec.ports", `${length} ports are too many`, `Use at most ${MAXIMUM_SERVICE_PORTS}.`);
  if (settings.targetPort !== 0 && (length > 1 || settings.ports.some((text) => text.includes(":")))) {
    const hint = "Write each port like 80:8080, and leave this setting out. In an update, add `--reset target-port`.";
    throw invalid("spec.targetPort", "a separate target port is only for a service with one plain port", hint);
  }
  const ports = settings.ports.map((text) => parsePort(text, settings));
  requireDistinct("spec.ports", "port", ports);
  const published = settings.publish.map((text) => parsePublished(text, ports, settings.protocol));
  requireDistinct(
    "spec.publish",
    "the service's port",
    published.map(({ of }) => of),
  );
  requireDistinct(
    "spec.publish",
    "the nodes' port",
    published.map(({ of, at }) => ({ ...of, port: at.hostPort })),
  );
  return ports.map((port) => ({ ...port, published: published.find(({ of }) => of === port)?.at }));
}

/** @throws BlixardError INVALID_ARGUMENT */
export function requireDistinct(
  field: string,
  title: string,
  ports: readonly Pick<ServicePort, "port" | "protocol">[],
): void {
  const repeated = ports.map(servicePortText).find((text, index, all) => all.indexOf(text) !== index);
  if (repeated !== undefined) throw invalid(field, `${title} ${repeated} is used twice`, "Use each port once.");
}

function parsePort(text: string, defaults: PortSettings): ServicePort {
  const [, own, target, protocol = defaults.protocol] = /^(\d{1,5})(?::(\d{1,5}))?(?:\/(tcp|udp))?$/.exec(text) ?? [];
  const port = Number(own);
  const targetPort = Number(target ?? (defaults.targetPort || port));
  if ([port, targetPort].every((each) => each >= 1 && each <= 65_535))
    return { protocol: protocol === "udp" ? "udp" : "tcp", port, targetPort, published: undefined };
  const hint = "Write 80, 53/udp, or 80:8080 if the VMs listen at 8080. Ports go from 1 to 65535.";
  throw invalid("spec.ports", `${describe(text)} is not a port`, hint);
}

function parsePublished(text: string, ports: readonly ServicePort[], defaultProtocol: string) {
  const [, place = "", named, protocol] =
    /^((?:\d+\.[\d.]+:)?\d{1,5})(?::(\d{1,5}))?(?:\/(tcp|udp))?$/.exec(text) ?? [];
  const at = readPublished(place);
  if (at === undefined) {
    const hint = "Write 8080 for 127.0.0.1, or 0.0.0.0:8080. For one address of the LAN, use the setting `address`.";
    throw invalid("spec.publish", `not every node can listen at ${describe(text)}`, hint);
  }
  const isOnlyPort = named === undefined && ports.length === 1;
  const meant = ports.filter(
    (each) =>
      (isOnlyPort || each.port === Number(named ?? at.hostPort)) && each.protocol === (protocol ?? each.protocol),
  );
  const of = meant.find((each) => each.protocol === defaultProtocol) ?? meant[0];
  if (of !== undefined) return { of, at };
  const hint = `Write ${ports.map((each) => `${place}:${servicePortText(each)}`).join(" or ")}.`;
  throw invalid("spec.publish", `${describe(text)} names no port of the service`, hint);
}
