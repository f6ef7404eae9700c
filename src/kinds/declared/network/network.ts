/** A private network: a range of addresses in which VMs reach each other, on any node. */
import { type Network, NetworkSchema, NetworkService, type NetworkSpec } from "#gen/api/blixard/v1/network_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { powersOfRanges } from "#model/access/host-access.ts";
import { parseEgressRanges } from "#model/vm/egress-ranges.ts";
import type { Node } from "#model/cluster/node.ts";
import { invalid, parseNetworkName } from "#model/names.ts";
import { fitMtu, NETWORK_MTU } from "#model/network/mtu.ts";
import type { PrivateNetwork } from "#model/network/network.ts";
import { needsOf, whyNodeCannotJoin } from "#model/cluster/network-support.ts";
import { addressCountOf, chooseAddress, chooseRange, isInRange, parseRange } from "#model/network/plan-address.ts";
import type { Vm } from "#model/vm/vm.ts";
import { choiceField, flagField, integerField, textField, wordsField } from "#model/vm/vm-field-kinds.ts";
import { FIRST_OWN_TUNNEL_ID } from "#model/network/publication.ts";
import {
  type Claim,
  defineKind,
  type Kind,
  type KindMessage,
  type KindView,
  nameOf,
  type ObjectOf,
} from "../../kind.ts";
import { objectNotFound } from "../../object-errors.ts";

const TUNNEL_SCOPE = "tunnel-id";
const HIGHEST_TUNNEL_ID = FIRST_OWN_TUNNEL_ID - 1;
/** Each rule and service adds to the work for every new connection. */
export const MAXIMUM_PER_NETWORK = 256;

export const NOT_ENCRYPTED = "Traffic between nodes is not encrypted";

export const networkKind: Kind<Network> = defineKind({
  name: "network",
  plural: "networks",
  summary: "private networks, in which VMs reach each other by name",
  example: ["shop", "--egress"],
  schema: NetworkSchema,
  service: NetworkService,
  fields: {
    range: textField({
      title: "Range",
      summary: "Range of the VMs' addresses",
      otherwise: "one of 65,536 addresses that no node uses",
      placeholder: "CIDR",
      maximumLength: 18,
      expectation: "a range such as 10.9.0.0/16",
    }),
    egress: flagField({ title: "Egress", summary: "Let guests open connections to the outside", default: false }),
    egressRanges: {
      ...wordsField({
        title: "Egress ranges",
        summary: "Private range of addresses that egress reaches, too. It needs the right private-ranges",
        option: "egress-range",
        placeholder: "CIDR",
        pattern: /^/,
        expectation: "a range such as 192.168.1.0/24",
      }),
      parse: parseEgressRanges,
    },
    encryption: choiceField({
      title: "Encryption",
      summary: "Whether WireGuard encrypts traffic between nodes. Both auto and on encrypt",
      choices: ["auto", "on", "off"],
      default: "auto",
    }),
    mtu: integerField({
      ...NETWORK_MTU,
      title: "MTU",
      summary: "MTU of its guests, in bytes",
      otherwise: `${NETWORK_MTU.default}, or less if a node's interface needs that`,
      default: 0,
    }),
  },
  changeable: ["egress", "egressRanges"],
  powers: ({ egressRanges }) => powersOfRanges("spec.egressRanges", egressRanges),
  normalize: (spec) => (spec.range === "" ? spec : { ...spec, range: parseRange(spec.range, "spec.range") }),
  assign({ metadata, spec, assigned }, view) {
    if (assigned !== undefined) return assigned;
    parseNetworkName(metadata.name);
    const nodes = view.nodes().filter(({ removed }) => !removed);
    return {
      range: planRange(spec, metadata.project, nodes, view),
      tunnelId: chooseTunnelId(view, metadata.id),
      ...planTunnel(spec, nodes),
    };
  },
  claims: ({ assigned }) => [{ scope: TUNNEL_SCOPE, value: String(assigned?.tunnelId), description: "its tunnel" }],
  status(network, view) {
    const counts = Map.groupBy(view.usersOf(nameOf(networkKind, network)).values(), ({ kind }) => kind);
    const { id, range } = networkOf(network);
    return {
      vmCount: counts.get("vm")?.length ?? 0,
      ruleCount: counts.get("rule")?.length ?? 0,
      serviceCount: counts.get("service")?.length ?? 0,
      freeAddressCount: addressCountOf(range) - view.claims(addressScope(id)).size,
    };
  },
  columns: [
    { title: "Range", text: ({ assigned }) => assigned?.range ?? "" },
    { title: "Egress", text: ({ spec }) => (spec.egress === true ? "yes" : "no") },
    { title: "Encrypted", text: ({ assigned }) => (assigned?.encrypted === true ? "yes" : "no") },
    { title: "VMs", text: ({ status }) => String(status?.vmCount ?? 0) },
    { title: "Rules", text: ({ status }) => String(status?.ruleCount ?? 0) },
    { title: "Services", text: ({ status }) => String(status?.serviceCount ?? 0) },
  ],
  details: (network) => [
    ["Free addresses", String(network.status?.freeAddressCount ?? "")],
    ["Tunnel ID", String(networkOf(network).tunnelId)],
    ["MTU of guests", String(networkOf(network).mtuBytes)],
  ],
  warnings: ({ spec, assigned, status }) => [
    ...(status?.freeAddressCount === 0 ? ["It has no free address for another VM or service."] : []),
    ...(assigned?.encrypted === true
      ? []
      : [
          `${NOT_ENCRYPTED}: ${assigned?.encryptionReason}. That matters from the second node on. To encrypt it, create it again without that setting.`,
        ]),
    ...(spec.egressRanges.length > 0 && spec.egress !== true
      ? ["Its egress ranges have no effect without egress."]
      : []),
  ],
  delivery: { groups: ({ metadata }) => [{ kind: "network", name: metadata.name }] },
});

export function networkOf({ metadata, spec, assigned }: ObjectOf<Network>): PrivateNetwork {
  const { id, name, project } = metadata;
  const { range = "", tunnelId = 0, encrypted = false } = assigned ?? {};
  const { egress = false, egressRanges } = spec;
  const mtuBytes = assigned?.mtu || NETWORK_MTU.default;
  return { id, name, project, range, tunnelId, egress, egressRanges, isEncrypted: encrypted, mtuBytes };
}

function planRange({ range }: NetworkSpec, project: string, nodes: readonly Node[], view: KindView): string {
  const addresses = nodes.flatMap((node) => node.addresses);
  if (range === "") {
    // Ranges may overlap. Avoiding those of other projects would tell how many networks they have.
    const used = new Set(view.objects(networkKind, { project }).map((network) => networkOf(network).range));
    const chosen = chooseRange(addresses, used);
    if (chosen !== undefined) return chosen;
    throw invalid("spec.range", "the nodes have addresses in all ranges that are chosen by default", "Name a range.");
  }
  if (!addresses.some((address) => isInRange(range, address))) return range;
  throw invalid("spec.range", `${range} contains the address of a node`, "Use another range, or leave it out.");
}

/** It follows from the ID, so that a new network does not get late packets of a deleted one. */
function chooseTunnelId(view: KindView, id: string): number {
  const taken = view.claims(TUNNEL_SCOPE);
  for (let number = Number.parseInt(id.slice(-6), 16); ; number++) {
    const tunnelId = 1 + (number % HIGHEST_TUNNEL_ID);
    if (!taken.has(String(tunnelId))) return tunnelId;
  }
}

/** Only the user's own word makes a network plain. @throws BlixardError NETWORK_UNSUPPORTED */
function planTunnel({ encryption, mtu }: NetworkSpec, nodes: readonly Node[]) {
  const ends = nodes.flatMap(({ tunnel }) => tunnel ?? []);
  const isEncrypted = encryption !== "off";
  const needs = needsOf(isEncrypted, nodes);
  if (ends.length === 0 && nodes[0] !== undefined) {
    const reason = `${nodes[0].id}: ${whyNodeCannotJoin(nodes[0], needs)}`;
    throw new BlixardError("NETWORK_UNSUPPORTED", `no node can have private networks (${reason})`, {
      hint: "Run `blixard node doctor` on a node.",
    });
  }
  if (needs.needsWireGuard && ends.every(({ wireGuard }) => wireGuard === undefined)) {
    throw new BlixardError("NETWORK_UNSUPPORTED", "no node has WireGuard, which encrypts the traffic between nodes", {
      field: "spec.encryption",
      hint: "Install the Debian package wireguard-go on the nodes, and restart them. To send the traffic in plain, set the network's encryption to off.",
    });
  }
  return {
    encrypted: isEncrypted,
    encryptionReason: isEncrypted ? "" : "it was created with encryption off",
    // A larger default would not suit a node that joins later over Ethernet.
    mtu: mtu || fitMtu({ mtuBytes: NETWORK_MTU.default, isEncrypted }, ends),
  };
}

// --- What belongs to a network

export const networkField = textField({
  title: "Network",
  summary: "Name of its network",
  placeholder: "NAME",
  maximumLength: 63,
  pattern: /^[a-z][a-z0-9-]*$/,
  expectation: "the name of a network",
});

/** It is no error, because the VMs may come later. */
export function noMatchText(network: string, terms: readonly string[]): string {
  return `No VM in network ${network} matches ${terms.join(",")} now.`;
}

export function useOfNetwork(name: string, field = "spec.network") {
  return { kind: "network", name, field };
}

/** @throws BlixardError OBJECT_NOT_FOUND */
export function findNetwork(view: KindView, project: string, name: string): ObjectOf<Network> {
  const network = view.object(networkKind, project, name);
  if (network !== undefined) return network;
  throw objectNotFound({ kind: "network", project, name }, "spec.network");
}

export function* vmsIn(view: KindView, network: ObjectOf<Network>): Generator<Vm> {
  for (const { kind, id } of view.usersOf(nameOf(networkKind, network)).values()) {
    const vm = kind === "vm" ? view.vm(id) : undefined;
    // Others only use it in their pending settings.
    if (vm?.intent.networkAddress?.networkId === network.metadata.id) yield vm;
  }
}

/** The rules or services of a network, by name. */
export function objectsIn<T extends KindMessage & { spec?: { network: string } | undefined }>(
  view: KindView,
  kind: Kind<T>,
  { project, name }: { readonly project: string; readonly name: string },
): readonly ObjectOf<T>[] {
  return view
    .objects(kind, { project })
    .filter(({ spec }) => spec.network === name)
    .toArray();
}

/** @throws BlixardError NETWORK_FULL */
export function requireRoomFor(plural: string, count: number, networkName: string): void {
  if (count >= MAXIMUM_PER_NETWORK) throw noRoomFor(plural, networkName);
}

export function noRoomFor(plural: string, networkName: string): BlixardError {
  return new BlixardError(
    "NETWORK_FULL",
    `network ${networkName} already has ${MAXIMUM_PER_NETWORK} ${plural}, its maximum`,
    {
      hint: `Delete ${plural} that are not needed, or use a second network.`,
    },
  );
}

/** VMs and services have their addresses from the same range. */
export function addressScope(networkId: string): string {
  return `address-in-${networkId}`;
}

export function claimOfAddress(networkId: string, address: string): Claim {
  return { scope: addressScope(networkId), value: address, description: `the address ${address}` };
}

export function reservationOf(project: string, networkName: string, address: string): string {
  return `${project}/${networkName}/${address}`;
}

/** @param id of the VM or service @throws BlixardError NETWORK_FULL */
export function planAddress(view: KindView, network: ObjectOf<Network>, id: string): string {
  const address = findFreeAddress(view, network, id);
  if (address !== undefined) return address;
  throw noAddressLeft(network);
}

export function findFreeAddress(view: KindView, network: ObjectOf<Network>, id: string): string | undefined {
  const { id: networkId, project, name, range } = networkOf(network);
  const claims = view.claims(addressScope(networkId));
  // A VM may take the address of pending settings that it gives up.
  const has = (text: string): boolean =>
    (claims.get(text)?.id ?? id) !== id || view.reservedAddresses?.has(reservationOf(project, name, text)) === true;
  return chooseAddress(range, { has }, id);
}

export function noAddressLeft(network: ObjectOf<Network>): BlixardError {
  const { name, range } = networkOf(network);
  const message = `all ${addressCountOf(range)} addresses of network ${name} (${range}) are in use`;
  return new BlixardError("NETWORK_FULL", message, {
    field: "spec.network",
    hint: "A VM keeps its address until it is deleted. Delete VMs or services, or use a network with a larger range.",
  });
}
