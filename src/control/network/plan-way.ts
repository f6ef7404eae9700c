/**
 * The way of a new connection, as far as the store knows it. Pure. `explain-connection.ts` asks the nodes about the rest.
 *
 *   source ─► name ─► service and its members ─► target ─► rule
 */
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import type { Network } from "#gen/api/blixard/v1/network_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { networkKind, networkOf, objectsIn, vmsIn } from "#kinds/declared/network/network.ts";
import { peerKind } from "#kinds/declared/network/network-members.ts";
import { ruleKind, ruleOf, ruleText } from "#kinds/declared/network/rule.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import { addressToNumber, gatewayOf } from "#model/address-range.ts";
import { listFirst } from "#model/names.ts";
import { entrancesOf } from "#model/network/egress.ts";
import { domainOf, type PortRange } from "#model/network/network.ts";
import { OUTSIDE, portRangeText } from "#model/network/network-texts.ts";
import { isInRange } from "#model/network/plan-address.ts";
import { planConnection, selects } from "#model/network/plan-connection.ts";
import { healthOf, receiversOf, servesGroup, whyNotServing } from "#model/network/service-members.ts";
import { projectOption } from "#model/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { ANY_ADDRESS, egressRangesOf, fixedPortsOf, type PublishedPort } from "#model/vm/vm-network.ts";
import { findGroup, resolveName } from "./resolve-name.ts";
import { planWayOut } from "./way-out.ts";

export interface WantedConnection {
  readonly project: string;
  readonly source: Vm | typeof OUTSIDE;
  readonly host: string;
  readonly protocol: PortRange["protocol"];
  readonly port: number;
}

export interface Step {
  readonly stage:
    | "source"
    | "name"
    | "tls"
    | "route"
    | "proxy"
    | "service"
    | "target"
    | "rule"
    | "node"
    | "path"
    | "port";
  readonly result: "passed" | "blocked" | "unknown";
  readonly message: string;
  /** This is a short form of a long message. */
  readonly summary?: string;
  readonly hint?: string;
  readonly change?: Change | undefined;
  /** The store does not say why these ports take no connection, or whether they do. Their guests may know. */
  readonly suspects?: readonly Pick<Target, "vm" | "port">[];
}

export interface Way {
  /** Only the last one can be blocked. */
  readonly steps: readonly Step[];
  /** The VMs that may get the connection. Empty if it is blocked, or leaves the network. */
  readonly targets: readonly Target[];
}

export interface Target {
  readonly vm: Vm;
  readonly networkId: string;
  readonly port: number;
  /** These steps concern this VM alone. */
  readonly steps: readonly Step[];
}

export type View = KindView & Pick<StoreView, "findVm" | "formerHolder">;
const MAXIMUM_NAMED = 3;

export const passed = (stage: Step["stage"], message: string): Step => ({ stage, result: "passed", message });
export const blocked = (stage: Step["stage"], message: string, hint: string): Step => ({
  stage,
  result: "blocked",
  message,
  hint,
});

export function planWay(view: View, wanted: WantedConnection): Way {
  const { source, project, host } = wanted;
  if (source === OUTSIDE) return wayFromOutside(view, wanted);
  const { name, networkAddress } = source.intent;
  const network = view.objectById(networkKind, networkAddress?.networkId ?? "");
  if (network === undefined) {
    const own = source.intent.spec.network;
    if (own.kind === "user" && own.egress && !namesObject(view, wanted)) {
      if (!isUp(source)) return end(notUp("source", source));
      const commandWith = (option: string): string => command(project, `vm update ${name} ${option}`);
      const way = { nodeId: source.placement?.nodeId, ranges: egressRangesOf(own), commandWith };
      return end(passed("source", `${name} has egress`), { stage: "name", ...planWayOut(view, way, wanted) });
    }
    const hint = `Add it to one with ${command(project, `vm update ${name} --network NETWORK`)}, and restart it.`;
    return end(blocked("source", `${name} is not in a private network`, hint));
  }
  if (!isUp(source)) return end(notUp("source", source));
  const first = passed(
    "source",
    `${name} has the address ${networkAddress?.address} in network ${network.metadata.name}`,
  );
  // A guest has its host name in its own /etc/hosts.
  const named = host === (source.intent.spec.hostname || name) ? { vm: source } : resolveName(view, network, host);
  if (named === undefined) {
    const way = wayToEntrance(view, network, wanted) ?? end(wayToUnknown(view, network, wanted, source));
    return { ...way, steps: [first, ...way.steps] };
  }
  const rest =
    "vm" in named
      ? wayToVm(view, network, wanted, named.vm)
      : "group" in named
        ? wayToGroup(view, network, wanted, named.group)
        : wayToService(view, network, wanted, named.service);
  return { ...rest, steps: [first, ...rest.steps] };
}

function end(...steps: readonly Step[]): Way {
  return { steps, targets: [] };
}

/** Returns undefined unless a service of the network is published at the address and the port. */
function wayToEntrance(view: View, network: ObjectOf<Network>, wanted: WantedConnection): Way | undefined {
  const { host, project } = wanted;
  const { name, egress } = networkOf(network);
  const isNode = view.nodes().some((node) => peerKind.deriveFromNode?.(node)?.hostAddresses.includes(host));
  const found = objectsIn(view, serviceKind, network.metadata).find((object) =>
    entrancesOf(serviceOf(object)).some(({ protocol, port, floatingAddress, isOnNodes }) => {
      const hasAddress = host === floatingAddress || (isNode && isOnNodes);
      return hasAddress && port === wanted.port && protocol === wanted.protocol;
    }),
  );
  if (found === undefined) {
    const vms = isNode && egress ? [...vmsIn(view, network)] : [];
    return vms.map((vm) => wayToPublishedPort(view, wanted, vm, ANY_ADDRESS)).find((way) => way !== undefined);
  }
  if (egress) return wayToService(view, network, { ...wanted, source: OUTSIDE }, found);
  const hint = `Connect to ${found.metadata.name}:${serviceOf(found).ports.map(portText).join(" or ")}, or allow it with ${command(project, `network update ${name} --egress`)}.`;
  return end(blocked("name", `${host} is outside of network ${name}, which has no egress`, hint));
}

function wayToUnknown(view: View, network: ObjectOf<Network>, wanted: WantedConnection, source: Vm): Step {
  const { host, project } = wanted;
  const { name, range, egress, egressRanges: ranges } = networkOf(network);
  const listing = `${command(project, "vm list")} and ${command(project, "service list")} show names and addresses.`;
  if (host === gatewayOf(range)) {
    const message = `${host} is the gateway, which answers only DNS, DHCP and ping`;
    const isAnswered = ["53", "53/udp", "67/udp", "icmp"].includes(portText(wanted));
    return isAnswered
      ? passed("name", message)
      : blocked("name", message, "Guests cannot reach programs of their node.");
  }
  if (isInRange(range, host)) return blocked("name", `nothing has the address ${host} in network ${name}`, listing);
  if (namesObject(view, wanted)) {
    const hint = "Networks are sealed from each other. Put both in one network.";
    return blocked("name", `${host} is not in network ${name}`, hint);
  }
  if (isInternal(host)) {
    const missing = `network ${name} has no VM or service named ${host}`;
    if (!egress || host.replace(/\.$/, "").endsWith(`.${domainOf(name)}`)) return blocked("name", missing, listing);
    return { stage: "name", result: "unknown", message: `${missing}, but the node's resolver may know the name` };
  }
  if (!egress) {
    const hint = `Allow it with ${command(project, `network update ${name} --egress`)}.`;
    return blocked("name", `${host} is outside of network ${name}, which has no egress`, hint);
  }
  const commandWith = (option: string): string => command(project, `network update ${name} ${option}`);
  return { stage: "name", ...planWayOut(view, { nodeId: source.placement?.nodeId, ranges, commandWith }, wanted) };
}

/** Returns whether the host means a VM, a group or a service of the project, in any network. */
function namesObject(view: View, { host, project }: WantedConnection): boolean {
  const [short = ""] = host.split(".");
  const object = view.object(serviceKind, project, short) ?? view.object(groupKind, project, short);
  return isInternal(host) && (view.findVm(short, project) ?? object) !== undefined;
}

function isInternal(host: string): boolean {
  return addressToNumber(host) === undefined && (!host.includes(".") || /\.internal\.?$/.test(host));
}

function wayFromOutside(view: View, wanted: WantedConnection): Way {
  const { project, host } = wanted;
  const service = view.object(serviceKind, project, host);
  const network = view.objectById(networkKind, service?.assigned?.networkId ?? "");
  if (service === undefined || network === undefined) {
    const vm = view.findVm(host, project);
    const way = vm && wayToPublishedPort(view, wanted, vm);
    if (way !== undefined) return way;
    if (vm !== undefined) {
      const hint = `${command(project, `vm get ${host}`)} shows its ports. Name that of the host, not that of the guest.`;
      return end(blocked("service", `VM ${host} publishes nothing at port ${portText(wanted)}`, hint));
    }
    const hint = `Clients outside reach only published services and ports. ${command(project, "service list")} shows them.`;
    return end(blocked("name", `there is no service or VM named ${host}`, hint));
  }
  if (service.spec.publish.length === 0 && service.spec.address === "") {
    const hint = `Publish it with ${command(project, `service update ${host} --publish 0.0.0.0:${wanted.port}`)}.`;
    return end(blocked("service", `service ${host} is not published`, hint));
  }
  return wayToService(view, network, wanted, service);
}

/** Undefined: the VM does not publish the wanted port of the hosts. */
export function wayToPublishedPort(view: View, wanted: WantedConnection, vm: Vm, address?: string): Way | undefined {
  const { name, networkAddress } = vm.intent;
  const network = view.objectById(networkKind, networkAddress?.networkId ?? "");
  const port = hostPortsOfVm(vm).find(
    ({ hostAddress, hostPort, protocol }) =>
      hostPort === wanted.port && protocol === wanted.protocol && hostAddress === (address ?? hostAddress),
  );
  if (port === undefined) return undefined;
  const step = passed("service", `VM ${name} publishes its port ${port.guestPort} at port ${portText(wanted)}`);
  if (!isUp(vm)) return end(step, notUp("target", vm));
  if (network === undefined) {
    const message = `only ${name} itself knows whether a program listens at its port ${port.guestPort}`;
    return end(step, { stage: "port", result: "unknown", message, suspects: [{ vm, port: port.guestPort }] });
  }
  const connection = { ...wanted, source: OUTSIDE, port: port.guestPort } as const;
  return { steps: [step], targets: [targetOf(rulesOf(view, network), network, connection, vm)] };
}

export function hostPortsOfVm({ intent, status }: Vm): readonly PublishedPort[] {
  return [...fixedPortsOf(intent.spec.network), ...status.publishedPorts];
}

function wayToVm(view: View, network: ObjectOf<Network>, wanted: WantedConnection, vm: Vm): Way {
  const { name, networkAddress } = vm.intent;
  const step = passed("name", `${wanted.host} is VM ${name}, at ${networkAddress?.address}`);
  if (!isUp(vm)) return end(step, notUp("target", vm));
  if (wanted.source !== OUTSIDE && wanted.source.intent.id === vm.intent.id) {
    const steps = [passed("rule", "the connection stays in the guest, so no rule applies")];
    return { steps: [step], targets: [{ vm, networkId: network.metadata.id, port: wanted.port, steps }] };
  }
  return { steps: [step], targets: [targetOf(rulesOf(view, network), network, wanted, vm)] };
}

function wayToService(
  view: View,
  network: ObjectOf<Network>,
  wanted: WantedConnection,
  object: ObjectOf<Service>,
): Way {
  const service = serviceOf(object);
  const { name, address } = service;
  const isInside = wanted.source !== OUTSIDE;
  const step = passed(
    "name",
    `${wanted.host} is service ${name}${isInside ? `, at ${address}` : ", which is published"}`,
  );
  if (isInside && wanted.protocol === "icmp")
    return end(step, passed("service", "the node answers a ping of a service, even if no VM takes connections"));
  const ports = isInside ? service.ports : entrancesOf(service);
  const port = ports.find((each) => each.protocol === wanted.protocol && each.port === wanted.port)?.targetPort;
  const group = isInside && port === undefined ? findGroup(view, network, name) : undefined;
  if (group !== undefined) return wayToGroup(view, network, wanted, group);
  if (port === undefined) {
    const own = ports.map(portText).join(" or ");
    const refusal = blocked(
      "service",
      `service ${name} answers at port ${own}, not at ${portText(wanted)}`,
      `Connect to port ${own}.`,
    );
    return end(step, { ...refusal, change: object.metadata.updated });
  }
  const rest = wayToMembers(view, network, { ...wanted, port }, object);
  return { ...rest, steps: [step, ...rest.steps] };
}

function wayToGroup(view: View, network: ObjectOf<Network>, wanted: WantedConnection, group: ObjectOf<Group>): Way {
  const { id, name } = group.metadata;
  const step = passed("name", `${wanted.host} is group ${name}, at ${group.assigned?.address}`);
  if (wanted.protocol === "icmp")
    return end(step, passed("service", "the node answers a ping of a group, even if no member takes connections"));
  const all = view.vmsOwnedBy(id).filter((vm) => vm.intent.networkAddress?.networkId === network.metadata.id);
  const serving = all.filter((vm) => servesGroup(healthOf(vm)));
  if (serving.length === 0) {
    const hint = `${command(wanted.project, `group get ${name}`)} shows all of its members.`;
    const suspects = suspectsAmong(all, [wanted.port]);
    return end(step, { ...blocked("service", `no member of group ${name} takes connections`, hint), suspects });
  }
  const members = passed("service", `group ${name} sends it to ${listed(serving.map(({ intent }) => intent.name))}`);
  const rules = rulesOf(view, network);
  return { steps: [step, members], targets: serving.map((vm) => targetOf(rules, network, wanted, vm)) };
}

/** @param wanted has the port of the VMs */
export function wayToMembers(
  view: View,
  network: ObjectOf<Network>,
  wanted: WantedConnection,
  object: ObjectOf<Service>,
): Way {
  const service = serviceOf(object);
  const { name } = service;
  const stop = (message: string, hint: string, suspects: Step["suspects"] = []): Way =>
    end({ ...blocked("service", message, hint), change: object.metadata.updated, suspects });
  const selected = vmsIn(view, network)
    .filter(({ intent }) => selects(service.selector, intent.spec.labels))
    .toArray();
  if (selected.length === 0) {
    const labels = object.spec.select.join(",");
    const hint = `Give its VMs these labels, or change ${command(wanted.project, `service update ${name} --select`)}.`;
    return stop(`service ${name} selects ${labels}, and no VM in the network has these labels`, hint);
  }
  const serving = receiversOf(service, selected);
  const idle = [...new Set(selected).difference(new Set(serving))];
  const problems = listed(idle.map((vm) => `${vm.intent.name}: ${whyNotServing(service, vm)}`));
  if (serving.length === 0) {
    const hint = `${command(wanted.project, `service get ${name}`)} shows all of its VMs.`;
    const suspects = suspectsAmong(idle, [service.check?.port ?? wanted.port, wanted.port]);
    return stop(`no VM of service ${name} takes connections (${problems})`, hint, suspects);
  }
  const names = listed(serving.map(({ intent }) => intent.name));
  const members = passed(
    "service",
    `service ${name} sends it to ${names}${problems === "" ? "" : `, but not to ${problems}`}`,
  );
  const rules = rulesOf(view, network);
  const targets = serving.map((vm) => targetOf(rules, network, wanted, vm));
  return { steps: [members], targets };
}

function suspectsAmong(vms: readonly Vm[], ports: readonly number[]): NonNullable<Step["suspects"]> {
  const asked = vms.filter(isUp).slice(0, MAXIMUM_NAMED);
  return asked.flatMap((vm) => Array.from(new Set(ports), (port) => ({ vm, port })));
}

function rulesOf(view: View, { metadata }: ObjectOf<Network>) {
  return new Map(objectsIn(view, ruleKind, metadata).map((object) => [ruleOf(object), object]));
}

function targetOf(
  rules: ReturnType<typeof rulesOf>,
  network: ObjectOf<Network>,
  wanted: WantedConnection,
  vm: Vm,
): Target {
  const { source, protocol, port, project } = wanted;
  const { name, spec } = vm.intent;
  const from = source === OUTSIDE ? source : source.intent.spec.labels;
  const verdict = planConnection([...rules.keys()], { from, to: spec.labels, protocol, port });
  const target = { vm, networkId: network.metadata.id, port };
  if (verdict.kind === "open") {
    return { ...target, steps: [passed("rule", `no rule names ${name} as its target, so it accepts everything`)] };
  }
  const objects = (verdict.kind === "allowed" ? [verdict.rule] : verdict.rules).flatMap(
    (rule) => rules.get(rule) ?? [],
  );
  const texts = listed(objects.map(({ metadata, spec: rule }) => `${metadata.name} (${ruleText(rule)})`));
  // Of several rules, the one that changed last is the most likely cause of a surprise.
  const change = objects
    .map(({ metadata }) => metadata.updated)
    .reduce((last, next) => ((next?.time?.seconds ?? 0n) > (last?.time?.seconds ?? 0n) ? next : last));
  if (verdict.kind === "allowed")
    return { ...target, steps: [{ ...passed("rule", `rule ${texts} allows it`), change }] };
  const who = source === OUTSIDE ? "a client outside" : source.intent.name;
  const options = `${labelOption("from", from)}${labelOption("to", spec.labels)} --port ${portText(wanted)}`;
  const summary = `no rule allows ${who} to reach ${name} at port ${portText(wanted)}`;
  const step = blocked(
    "rule",
    `${summary}. It accepts only what these allow: ${texts}`,
    `To allow it: ${command(project, `network allow ${network.metadata.name}${options}`)}.`,
  );
  return { ...target, steps: [{ ...step, summary, change }] };
}

function labelOption(name: string, labels: Readonly<Record<string, string>> | typeof OUTSIDE): string {
  if (labels === OUTSIDE) return ` --${name} ${OUTSIDE}`;
  // Without the option, the suggested rule would be about all VMs.
  const [key, value] = Object.entries(labels).find(([, text]) => /^[\w./-]+$/.test(text)) ?? ["KEY", "VALUE"];
  return ` --${name} ${key}=${value}`;
}

function isUp({ status }: Vm): boolean {
  return status.state === "running" || status.state === "migrating" || status.state === "starting";
}

function notUp(stage: Step["stage"], { intent: { name, project }, status }: Vm): Step {
  return blocked(
    stage,
    `${name} is ${status.state}: ${status.message}`,
    `${command(project, `explain vm ${name}`)} says why.`,
  );
}

export function portText({ protocol, port }: Pick<WantedConnection, "protocol" | "port">): string {
  return portRangeText({ protocol, first: port, last: port });
}

export const listed = (items: readonly string[]): string => listFirst(items, MAXIMUM_NAMED);

export function command(project: string, words: string): string {
  return `\`blixard ${words}${projectOption(project)}\``;
}
