/** A service is one name and address for the ready VMs that it selects. */
import { type Service, ServiceSchema, ServiceService, type ServiceSpec } from "#gen/api/blixard/v1/service_pb.ts";
import { isWithinLast } from "#base/clock.ts";
import { type Power, powerOfPort } from "#model/access/host-access.ts";
import { invalid } from "#model/names.ts";
import { entrancesOf, floatingPortsOf } from "#model/network/egress.ts";
import type { NetworkService } from "#model/network/network.ts";
import { isLanAddress, readCheck, readPublished, readSelector } from "#model/network/network-texts.ts";
import { isInRange } from "#model/network/plan-address.ts";
import { selects } from "#model/network/plan-connection.ts";
import { NOT_CHECKED_YET, whyNotServing } from "#model/network/service-members.ts";
import { choiceField, integerField, termsField, textField } from "#model/vm/vm-field-kinds.ts";
import { fixedPortsOf, portsCollide } from "#model/vm/vm-network.ts";
import type { Vm } from "#model/vm/vm.ts";
import { msOf } from "./backup-view.ts";
import { type Claim, defineKind, type Kind, type KindView, nameOf, type ObjectOf } from "./kind.ts";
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
  vmsIn,
} from "./network.ts";
import { valueTaken } from "./object-errors.ts";

const MAXIMUM_MEMBERS_SHOWN = 100;
const port = { minimum: 1, maximum: 65_535, default: 0, placeholder: "PORT" };
/** After this time, a check without a result is a warning. */
const FIRST_CHECK_MS = 60_000;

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
    port: integerField({ ...port, title: "Port", summary: "Port of the service", otherwise: "" }),
    targetPort: integerField({ ...port, title: "Target port", summary: "Port of the VMs", otherwise: "the same" }),
    protocol: choiceField({ title: "Protocol", summary: "Protocol", choices: ["tcp", "udp"], default: "tcp" }),
    publish: textField({
      title: "Published at",
      summary: "Where every node accepts connections for it. A port alone is on 127.0.0.1",
      placeholder: "[ADDRESS:]PORT",
      maximumLength: 21,
      expectation: "a port, or an address and a port such as 0.0.0.0:8080",
    }),
    address: textField({
      title: "Floating address",
      summary:
        "A free address of the nodes' LAN. One healthy node has it, and answers at the published port or the service's",
      placeholder: "ADDRESS",
      maximumLength: 15,
      expectation: "an IPv4 address",
    }),
    check: textField({
      title: "Check",
      summary: "A VM gets connections only while it passes this check",
      placeholder: "tcp|http:PATH",
      maximumLength: 256,
      expectation: "tcp, or http: and a path",
    }),
  },
  required: ["network", "select", "port"],
  changeable: ["network", "select", "port", "targetPort", "protocol", "publish", "address", "check"],
  normalize,
  uses: ({ network }) => [useOfNetwork(network)],
  powers,
  assign(service, view) {
    const { metadata, spec, assigned } = service;
    const network = findNetwork(view, metadata.project, spec.network);
    requireFreePort(service, view);
    requireFreeFloatingPort(service, view);
    requireFreeAddress(spec, networkOf(network).range);
    if (assigned?.networkId === network.metadata.id) return assigned;
    requireRoomFor("services", objectsIn(view, serviceKind, network.metadata).length, spec.network);
    return { networkId: network.metadata.id, address: planAddress(view, network, metadata.id) };
  },
  claims(object) {
    const { networkId, address, floatingAddress: value } = serviceOf(object);
    const floating = value === undefined ? [] : [{ scope: "lan-address", value, description: `the address ${value}` }];
    return [claimOfAddress(networkId, address), ...claimsOfPort(object), ...floating];
  },
  withoutClaims: (spec) => ({ ...spec, publish: "", address: "" }),
  status(object, view, nowMs) {
    const service = serviceOf(object);
    const problemOf = (vm: Vm): string => {
      const problem = whyNotServing(service, vm);
      if (problem !== NOT_CHECKED_YET) return problem;
      const changesMs = [msOf(object.metadata.updated?.time), vm.status.stateTimeMs];
      const isNew = changesMs.some((timeMs) => isWithinLast(FIRST_CHECK_MS, timeMs, nowMs));
      return isNew ? problem : "its node reports no result of its check";
    };
    const members = vmsIn(view, findNetwork(view, object.metadata.project, object.spec.network))
      .filter(({ intent }) => selects(service.selector, intent.spec.labels))
      .map((vm) => ({
        vmName: vm.intent.name,
        address: vm.intent.networkAddress?.address ?? "",
        nodeId: vm.placement?.nodeId ?? "",
        problem: problemOf(vm),
      }))
      .toArray()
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
    { title: "Address", text: ({ spec, assigned }) => `${assigned?.address}:${spec.port}${protocolSuffix(spec)}` },
    { title: "Published at", text: ({ spec }) => publishedText(spec) },
    { title: "Selects", text: ({ spec }) => spec.select.join(",") },
    { title: "Serving", text: ({ status }) => `${status?.servingCount ?? 0} of ${status?.selectedCount ?? 0}` },
  ],
  details: ({ status }) =>
    (status?.members ?? []).map(({ vmName, address, nodeId, problem }, index) => [
      index === 0 ? "VMs" : "",
      `${vmName} at ${address}${nodeId === "" ? "" : ` on ${nodeId}`} ${problem === "" ? "gets connections" : `gets no connections: ${problem}`}`,
      vmName,
    ]),
  warnings,
  isFailing: ({ status }) => status?.servingCount === 0 && status.selectedCount > 0,
  delivery: {
    group: ({ spec }) => useOfNetwork(spec.network),
    isEverywhere: ({ spec }) => spec.publish !== "" || spec.address !== "",
  },
});

export function serviceOf({
  metadata,
  spec,
  assigned,
}: ObjectOf<Service>): NetworkService & { readonly address: string } {
  return {
    id: metadata.id,
    networkId: assigned?.networkId ?? "",
    name: metadata.name,
    address: assigned?.address ?? "",
    selector: readSelector(spec.select),
    ports: [
      {
        protocol: spec.protocol === "udp" ? "udp" : "tcp",
        port: spec.port,
        targetPort: spec.targetPort || spec.port,
        published: readPublished(spec.publish),
      },
    ],
    floatingAddress: spec.address || undefined,
    sendsProxyHeader: false,
    check: readCheck(spec.check, spec.targetPort || spec.port),
    drainTimeoutMs: 30_000,
  };
}

function warnings({ spec, status }: ObjectOf<Service>): readonly string[] {
  if (status === undefined) return [];
  const { selectedCount, servingCount, members } = status;
  if (selectedCount === 0) return [noMatchText(spec.network, spec.select)];
  // Every new service waits a moment for its first checks.
  const first = members.find(({ problem }) => problem !== "" && problem !== NOT_CHECKED_YET);
  if (first === undefined) return [];
  const vms = `${servingCount} of ${selectedCount} ${selectedCount === 1 ? "VM" : "VMs"}`;
  return [`Connections go to ${vms}. ${first.vmName} gets none: ${first.problem}.`];
}

function normalize(spec: ServiceSpec): ServiceSpec {
  const published = readPublished(spec.publish);
  if (spec.publish !== "" && published === undefined) {
    const hint = "Write 8080 for 127.0.0.1, or 0.0.0.0:8080. For one address of the LAN, use the setting `address`.";
    throw invalid("spec.publish", `not every node can listen at "${spec.publish}"`, hint);
  }
  if (spec.address !== "" && !isLanAddress(spec.address)) {
    throw invalid("spec.address", `"${spec.address}" is not an address of a LAN`, "Write it like 192.168.1.50.");
  }
  if (spec.check !== "" && readCheck(spec.check, spec.port) === undefined) {
    throw invalid("spec.check", `"${spec.check}" is not a check`, "Write tcp, or http:/healthz.");
  }
  if (spec.check !== "" && spec.protocol === "udp") {
    throw invalid("spec.check", "checks use TCP, but the service uses UDP", "Leave the check out.");
  }
  return { ...spec, publish: published === undefined ? "" : `${published.hostAddress}:${published.hostPort}` };
}

function powers(spec: ServiceSpec): readonly Power[] {
  const published = readPublished(spec.publish);
  const protocol: "tcp" | "udp" = spec.protocol === "udp" ? "udp" : "tcp";
  const floating = { hostAddress: spec.address, hostPort: published?.hostPort ?? spec.port, protocol };
  return [
    ...(published === undefined ? [] : [powerOfPort("spec.publish", { ...published, protocol })]),
    ...(spec.address === "" ? [] : [{ ...powerOfPort("spec.address", floating), floatingAddress: spec.address }]),
  ];
}

function claimsOfPort({ spec }: ObjectOf<Service>): readonly Claim[] {
  const hostPort = readPublished(spec.publish)?.hostPort;
  const value = `${hostPort}/${spec.protocol}`;
  return hostPort === undefined ? [] : [{ scope: "published-port", value, description: `the port ${value}` }];
}

/** VMs get their ports from the scheduler, which in turn keeps them away from those of services. */
function requireFreePort(object: ObjectOf<Service>, view: KindView): void {
  const { published, protocol = "tcp" } = serviceOf(object).ports[0] ?? {};
  const [claim] = claimsOfPort(object);
  if (published === undefined || claim === undefined) return;
  for (const vmId of view.publishingVmIds) {
    const intent = view.vm(vmId)?.intent;
    if (intent === undefined) continue;
    if (fixedPortsOf(intent.spec.network).some((other) => portsCollide(other, { ...published, protocol }))) {
      throw valueTaken(claim, { kind: "vm", project: intent.project, name: intent.name }, object.metadata.project);
    }
  }
}

/** A port that is published at all addresses is also taken at every floating one. */
function requireFreeFloatingPort(object: ObjectOf<Service>, view: KindView): void {
  const own = serviceOf(object);
  const covers = (one: NetworkService, other: NetworkService): boolean =>
    entrancesOf(one).some(
      ({ isOnNodes, port, protocol }) =>
        isOnNodes && floatingPortsOf(other).some((each) => each.port === port && each.protocol === protocol),
    );
  const [entrance] = entrancesOf(own);
  if (entrance === undefined) return;
  for (const each of view.objects(serviceKind)) {
    const other = serviceOf(each);
    if (other.id === own.id || !(covers(own, other) || covers(other, own))) continue;
    const description = `the port ${entrance.port}/${entrance.protocol}`;
    throw valueTaken({ description }, nameOf(serviceKind, each), object.metadata.project);
  }
}

function requireFreeAddress({ address }: ServiceSpec, range: string): void {
  if (address === "" || !isInRange(range, address)) return;
  const hint = "Use an address of the nodes' LAN that no machine has, and that its DHCP server does not give out.";
  throw invalid("spec.address", `${address} is inside the private network`, hint);
}

function protocolSuffix({ protocol }: ServiceSpec): string {
  return protocol === "udp" ? "/udp" : "";
}

function publishedText(spec: ServiceSpec): string {
  const floating = spec.address === "" ? "" : `${spec.address}:${readPublished(spec.publish)?.hostPort ?? spec.port}`;
  return [spec.publish, floating].filter((text) => text !== "").join(" ");
}
