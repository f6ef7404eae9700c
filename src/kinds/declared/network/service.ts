/** A service is one name and address for the ready VMs that it selects. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { Network } from "#gen/api/blixard/v1/network_pb.ts";
import {
  type Service,
  type ServiceMember,
  ServiceSchema,
  ServiceService,
  type ServiceSpec,
} from "#gen/api/blixard/v1/service_pb.ts";
import { isWithinLast } from "#base/clock.ts";
import { type Power, powerOfPort } from "#model/access/host-access.ts";
import { describe, invalid } from "#model/names.ts";
import { entrancesOf } from "#model/network/egress.ts";
import { MAXIMUM_HOST_LENGTH, readHostName } from "#model/network/host-name.ts";
import type { NetworkService, ServicePort } from "#model/network/network.ts";
import { isLanAddress, readCheck, readSelector } from "#model/network/network-texts.ts";
import { isInRange } from "#model/network/plan-address.ts";
import { selects } from "#model/network/plan-connection.ts";
import { NOT_CHECKED_YET, receiversOf, whyNotServing } from "#model/network/service-members.ts";
import { parseServicePorts, requireDistinct, servicePortText } from "#model/network/service-ports.ts";
import {
  choiceField,
  durationField,
  flagField,
  integerField,
  termsField,
  textField,
  type TextField,
  wordsField,
} from "#model/vm/vm-field-kinds.ts";
import type { Vm } from "#model/vm/vm.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { WHOLE } from "../../claims.ts";
import { type Claim, defineKind, type Kind, type KindView, type ObjectOf } from "../../kind.ts";
import { claimOfFloatingAddress, claimOfPort } from "../ingress-claims.ts";
import {
  claimOfAddress,
  findNetwork,
  networkField,
  networkOf,
  noMatchText,
  objectsIn,
  planAddress,
  requireRoomFor,
  useOfNetwork,
} from "./network.ts";
import { keyOfSelector } from "#model/network/selector-keys.ts";

const MAXIMUM_MEMBERS_SHOWN = 100;
const DEFAULT_DRAIN_TIMEOUT_MS = 30_000;
const portLimits = { minimum: 1, maximum: 65_535, default: 0, otherwise: "", placeholder: "PORT" };
/** After this time, a check without a result is a warning. */
const FIRST_CHECK_MS = 60_000;

/** `normalize` checks the words, and names the one that is wrong. */
const portWords = { pattern: /^/, expectation: "a port", mayBeSingle: true };

const addressText = textField({
  title: "Floating address",
  summary:
    "A free address of the nodes' LAN, at which one healthy node answers. A project's services and routes can share it",
  placeholder: "ADDRESS",
  maximumLength: 15,
  expectation: "an IPv4 address",
});

export const floatingAddressField: TextField = {
  ...addressText,
  parse(value, path) {
    const address = addressText.parse(value, path);
    if (address === "" || isLanAddress(address)) return address;
    throw invalid(path, `"${address}" is not an address of a LAN`, "Write it like 192.168.1.50.");
  },
};

export const serviceKind: Kind<Service> = defineKind({
  name: "service",
  plural: "services",
  summary: "one name and address for several VMs",
  example: ["web", "--network", "shop", "--select", "app=web", "--port", "80", "--check", "http:/healthz"],
  schema: ServiceSchema,
  service: ServiceService,
  fields: {
    network: networkField,
    select: termsField({ title: "Selects", summary: "Label of its VMs" }),
    ports: wordsField({
      ...portWords,
      title: "Ports",
      summary: "Port of the service, such as 80 or 53/udp. With 80:8080, the VMs listen at 8080",
      option: "port",
      fileKey: "port",
      placeholder: "PORT[:TARGET][/udp]",
    }),
    targetPort: integerField({
      ...portLimits,
      title: "Target port",
      summary: "Port of the VMs, if the service has one port",
    }),
    protocol: choiceField({
      title: "Default protocol",
      summary: "Protocol of the ports that name none",
      choices: ["tcp", "udp"],
      default: "tcp",
    }),
    publish: wordsField({
      ...portWords,
      title: "Published at",
      summary:
        "Host port at which every node accepts clients for the service's PORT. ADDRESS defaults to 127.0.0.1. PORT defaults to the service's only port, or else to HOST_PORT",
      placeholder: "[ADDRESS:]HOST_PORT[:PORT][/udp]",
    }),
    address: floatingAddressField,
    proxyProtocol: flagField({
      title: "PROXY protocol",
      summary: "Begin each TCP connection from outside with the client's address, in version 2 of the PROXY protocol",
      default: false,
    }),
    check: textField({
      title: "Check",
      summary: "Health check that a VM must pass to get connections: tcp, http:PATH, https:PATH, grpc or grpc:SERVICE",
      placeholder: "CHECK",
      maximumLength: 256,
      expectation: "a check such as http:/healthz",
    }),
    checkHost: textField({
      title: "Check's host",
      summary: "Host name that the check sends",
      placeholder: "NAME",
      maximumLength: MAXIMUM_HOST_LENGTH,
      expectation: "a name such as shop.example.com",
    }),
    checkPort: integerField({
      ...portLimits,
      title: "Check's port",
      summary: "Port of the VMs that the check calls, instead of the target of the first TCP port",
    }),
    checkTimeout: durationField({
      title: "Check's timeout",
      summary: "How long a health check may take. This is also the interval between two checks",
      otherwise: "2s",
      minimum: 1_000,
      maximum: 60_000,
    }),
    drainTimeout: durationField({
      title: "Drain timeout",
      summary: "How long a VM that is about to stop may take to finish its requests",
      otherwise: "30s",
      minimum: 1_000,
      maximum: 3_600_000,
    }),
  },
  required: ["network", "select", "ports"],
  changeable: [
    "network",
    "select",
    "ports",
    "targetPort",
    "protocol",
    "publish",
    "address",
    "proxyProtocol",
    "check",
    "checkHost",
    "checkPort",
    "checkTimeout",
    "drainTimeout",
  ],
  normalize,
  uses: ({ network }) => [useOfNetwork(network)],
  indexKey: ({ spec, assigned }) => keyOfSelector(assigned?.networkId ?? "", readSelector(spec.select)),
  powers,
  validate(service, view) {
    requireOutsideOf(findNetwork(view, service.metadata.project, service.spec.network), service.spec.address);
  },
  assign({ metadata, spec, assigned }, view) {
    const network = findNetwork(view, metadata.project, spec.network);
    if (assigned?.networkId === network.metadata.id) return assigned;
    requireRoomFor("services", objectsIn(view, serviceKind, network.metadata).length, spec.network);
    return { networkId: network.metadata.id, address: planAddress(view, network, metadata.id) };
  },
  claims: ({ metadata, spec, assigned }) => [
    claimOfAddress(assigned?.networkId ?? "", assigned?.address ?? ""),
    ...(spec.address === "" ? [] : [claimOfFloatingAddress(metadata.project, spec.address)]),
    ...hostPortsOf(spec).map((port) => claimOfPort(port.field, port)),
  ],
  withdraws({ metadata: { project, name }, spec }, after) {
    const kept = routablePortsOf(after.spec);
    return routablePortsOf(spec)
      .filter((port) => !kept.includes(port))
      .map((port) => claimOfServicePort(project, name, port));
  },
  withoutClaims: (spec) => ({ ...spec, publish: [], address: "" }),
  status(object, view, nowMs) {
    const service = serviceOf(object);
    const problemOf = (vm: Vm): string => {
      const problem = whyNotServing(service, vm);
      if (problem !== NOT_CHECKED_YET) return problem;
      const changesMs = [timeFromMessage(object.metadata.updated?.time), vm.status.stateTimeMs];
      const isNew = changesMs.some((timeMs) => isWithinLast(FIRST_CHECK_MS, timeMs, nowMs));
      return isNew ? problem : "its node reports no result of its check";
    };
    const selected = vmsOf(view, service);
    const receivers = new Set(receiversOf(service, selected));
    const members = selected
      .map((vm) => ({
        vmName: vm.intent.name,
        address: vm.intent.networkAddress?.address ?? "",
        nodeId: vm.placement?.nodeId ?? "",
        problem: problemOf(vm),
        check: lastCheckOf(vm, service.id),
        lastResort: receivers.has(vm) && problemOf(vm) !== "",
      }))
      .toSorted(
        (left, right) => +(left.problem === "") - +(right.problem === "") || (left.vmName < right.vmName ? -1 : 1),
      );
    return {
      selectedCount: members.length,
      servingCount: members.filter(({ problem }) => problem === "").length,
      members: members.slice(0, MAXIMUM_MEMBERS_SHOWN),
    };
  },
  columns: [
    { title: "Network", text: ({ spec }) => spec.network },
    {
      title: "Address",
      text: ({ spec, assigned }) => `${assigned?.address}:${parseServicePorts(spec).map(servicePortText).join(",")}`,
    },
    { title: "Published at", text: ({ spec }) => publishedAddressesOf(spec).join(" ") },
    { title: "Selects", text: ({ spec }) => spec.select.join(",") },
    { title: "Serving", text: ({ status }) => `${status?.servingCount ?? 0} of ${status?.selectedCount ?? 0}` },
  ],
  details: ({ status }) =>
    (status?.members ?? []).map(({ vmName, address, nodeId, ...member }, index) => [
      index === 0 ? "VMs" : "",
      `${vmName} at ${address}${nodeId === "" ? "" : ` on ${nodeId}`} ${connectionsText(member)}`,
      vmName,
    ]),
  warnings,
  isFailing: ({ status }) => status?.servingCount === 0,
  delivery: {
    groups: ({ spec }) => [useOfNetwork(spec.network)],
    isEverywhere: ({ spec }) => spec.publish.length > 0 || spec.address !== "",
  },
});

type ServiceWithAddress = NetworkService & { readonly address: string };

/** Each look at a VM needs its services, and parsing them would be most of that work. Objects never change. */
const parsedServices = new WeakMap<ObjectOf<Service>, ServiceWithAddress>();

export function serviceOf(object: ObjectOf<Service>): ServiceWithAddress {
  const service = parsedServices.get(object) ?? parseService(object);
  parsedServices.set(object, service);
  return service;
}

function parseService({ metadata, spec, assigned }: ObjectOf<Service>): ServiceWithAddress {
  const ports = parseServicePorts(spec);
  const check = readCheck(spec.check, checkPortOf(spec, ports), spec.checkHost || undefined);
  return {
    id: metadata.id,
    networkId: assigned?.networkId ?? "",
    name: metadata.name,
    address: assigned?.address ?? "",
    selector: readSelector(spec.select),
    ports,
    floatingAddress: spec.address || undefined,
    sendsProxyHeader: spec.proxyProtocol,
    check: check && { ...check, ...(spec.checkTimeout && { timeoutMs: durationMs(spec.checkTimeout) }) },
    drainTimeoutMs: spec.drainTimeout === undefined ? DEFAULT_DRAIN_TIMEOUT_MS : durationMs(spec.drainTimeout),
  };
}

/** Returns the VMs that the service selects. */
export function vmsOf(view: KindView, { networkId, selector }: NetworkService): readonly Vm[] {
  const ids = [...view.vmIdsWithKey(keyOfSelector(networkId, selector))];
  return ids.flatMap((id) => view.vm(id) ?? []).filter(({ intent }) => selects(selector, intent.spec.labels));
}

/** Routes have this claim, so that their service keeps the port. @param port 0: any TCP port */
export function claimOfServicePort(project: string, name: string, port: number): Claim {
  return {
    scope: "service-port",
    value: `${project}/${name}:${port}`,
    part: WHOLE,
    field: "spec.ports",
    description: `${port === 0 ? "a TCP port" : `the port ${port}`} of service ${name}`,
    hint: "Keep the port until the route has another one.",
  };
}

/** @throws BlixardError INVALID_ARGUMENT */
export function requireOutsideOf(network: ObjectOf<Network>, floatingAddress: string): void {
  if (floatingAddress === "" || !isInRange(networkOf(network).range, floatingAddress)) return;
  const hint = "Use an address of the nodes' LAN that no machine has, and that its DHCP server does not give out.";
  throw invalid("spec.address", `${floatingAddress} is inside the private network`, hint);
}

const isTcp = ({ protocol }: ServicePort): boolean => protocol === "tcp";

function routablePortsOf(spec: ServiceSpec): readonly number[] {
  const ports = parseServicePorts(spec).filter(isTcp);
  return ports.length === 0 ? [] : [0, ...ports.map(({ port }) => port)];
}

/** Returns 0 if there is none. */
function checkPortOf({ checkPort }: ServiceSpec, ports: readonly ServicePort[]): number {
  return checkPort || (ports.find(isTcp)?.targetPort ?? 0);
}

function lastCheckOf({ status }: Vm, serviceId: string) {
  const check = status.checks?.find((each) => each.serviceId === serviceId);
  return check && { ...check, passing: check.isPassing, time: timeToMessage(check.timeMs) };
}

function connectionsText({ problem, lastResort }: Pick<ServiceMember, "problem" | "lastResort">): string {
  if (problem === "") return "gets connections";
  return lastResort ? `gets connections as a last resort: ${problem}` : `gets no connections: ${problem}`;
}

function warnings({ metadata, spec, status }: ObjectOf<Service>): readonly string[] {
  if (status === undefined) return [];
  const { selectedCount, servingCount, members } = status;
  if (selectedCount === 0) return [noMatchText(spec.network, spec.select)];
  const slow = members.find(({ lastResort }) => lastResort);
  if (slow !== undefined) {
    return [
      `No VM passes the check, so those that only answer too late get the connections. ${slow.vmName}: ${slow.problem}. If that is normal, run \`blixard service update ${metadata.name} --check-timeout DURATION\`.`,
    ];
  }
  // Every new service waits a moment for its first checks.
  const first = members.find(({ problem }) => problem !== "" && problem !== NOT_CHECKED_YET);
  if (first === undefined) return [];
  const vms = `${servingCount} of ${selectedCount} ${selectedCount === 1 ? "VM" : "VMs"}`;
  return [`Connections go to ${vms}. ${first.vmName} gets none: ${first.problem}.`];
}

function normalize(spec: ServiceSpec): ServiceSpec {
  const ports = parseServicePorts(spec);
  requireDistinct(
    "spec.address",
    "the floating address's port",
    entrancesOf({ ports, floatingAddress: spec.address || undefined }),
  );
  if (spec.proxyProtocol && !ports.some(isTcp))
    throw invalid("spec.proxyProtocol", "the PROXY protocol needs a TCP port", "Leave the setting out.");
  requireValidCheck(spec, checkPortOf(spec, ports));
  return {
    ...spec,
    publish: spec.publish.map((text) => (text.includes(".") ? text : `127.0.0.1:${text}`)),
    checkHost: readHostName(spec.checkHost) ?? "",
  };
}

function requireValidCheck({ check, checkHost, checkPort, checkTimeout }: ServiceSpec, port: number): void {
  if (check !== "" && readCheck(check, port, undefined) === undefined)
    throw invalid(
      "spec.check",
      `${describe(check)} is not a check`,
      "Write tcp, http:/healthz, https:/healthz, grpc or grpc:SERVICE.",
    );
  if (check !== "" && port === 0)
    throw invalid(
      "spec.check",
      "checks use TCP, but the service uses UDP",
      "Name a TCP port for the check, or leave the check out.",
    );
  if (check === "" && checkPort !== 0)
    throw invalid("spec.checkPort", "the service has no check", "Add one, or leave its port out.");
  if (check === "" && checkTimeout !== undefined)
    throw invalid("spec.checkTimeout", "the service has no check", "Add one, or leave its timeout out.");
  if (checkHost === "") return;
  if (check === "" || check === "tcp")
    throw invalid(
      "spec.checkHost",
      "only checks with HTTP, HTTPS or gRPC send a host name",
      "Use such a check, or leave the name out.",
    );
  if (readHostName(checkHost) === undefined)
    throw invalid("spec.checkHost", `${describe(checkHost)} is not a host name`, "Write it like shop.example.com.");
}

/** Returns where the nodes listen for the service, each with the field that asks for it. */
export function hostPortsOf(spec: ServiceSpec) {
  return parseServicePorts(spec).flatMap(({ protocol, port, published }) => [
    ...(published === undefined ? [] : [{ field: "spec.publish", protocol, ...published }]),
    ...(spec.address === ""
      ? []
      : [{ field: "spec.address", protocol, hostAddress: spec.address, hostPort: published?.hostPort ?? port }]),
  ]);
}

function powers(spec: ServiceSpec): readonly Power[] {
  return hostPortsOf(spec).map((port) => ({
    ...powerOfPort(port.field, port),
    floatingAddress: port.hostAddress === spec.address ? spec.address : undefined,
  }));
}

export function publishedAddressesOf(spec: ServiceSpec): readonly string[] {
  return hostPortsOf(spec).map(
    ({ hostAddress, hostPort: port, protocol }) => `${hostAddress}:${servicePortText({ port, protocol })}`,
  );
}
