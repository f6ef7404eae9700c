/**
 * Lets one file run twice. A published port and a host name exist once in a cluster, so the second stack of an application
 * gets others in place of those that the first one has. A conflict with any other application is still refused. Pure.
 */
import { hash } from "node:crypto";
import { type Stack, StackNameSource } from "#gen/api/blixard/v1/stack_pb.ts";
import { findHolders } from "#kinds/claims.ts";
import { claimOfHost, claimOfPort, claimOfRoutePath, rivalsOf } from "#kinds/declared/ingress-claims.ts";
import type { Claim, ObjectName } from "#kinds/kind.ts";
import { comparableName } from "#model/stack.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { findStacks } from "./read-stacks.ts";
import { kinshipOf, livingStacks, type StackRequest } from "./recognise-stack.ts";
import { stackIdOf } from "./stack-objects.ts";

export interface SubstituteRequest extends Omit<StackRequest, "declared"> {
  readonly project: string;
  /** Undefined: the apply creates it. */
  readonly own: Stack | undefined;
  /** See `ListStacksRequest.addresses`. */
  readonly addresses: readonly string[];
}

/** Linux chooses the ports of outgoing connections from 32768 on. */
const SUBSTITUTE_PORTS = { first: 20_000, count: 10_000 };
const MAXIMUM_LABEL_LENGTH = 63;

/** The value for a port is its number, and that for a route its host name. */
export function planSubstitutes(view: StoreView, request: SubstituteRequest): Record<string, string> {
  const { project, own, header } = request;
  const stacks = new Map<string, readonly Stack[]>();
  /** Returns the label with which the host names of the second stack begin, if the holder belongs to the first one. */
  function labelBeside(holder: ObjectName): string | undefined {
    const id = stackIdOf(view, holder);
    const twin = stacks
      .getOrInsertComputed(holder.project, () => livingStacks(view, findStacks(view, holder.project)))
      .find((stack) => stack.id === id);
    if (twin === undefined || (twin.project === project && twin.id === own?.id)) return undefined;
    const { name = "", nameSource } = header.compose ?? {};
    const kinship = kinshipOf(twin, request);
    if (twin.name === name) return twin.project === project || kinship === "none" ? undefined : project;
    // Only the user can say that a second name means a second stack.
    const isChosen = (own?.nameSource ?? nameSource) === StackNameSource.CHOSEN;
    return isChosen && kinship !== "none" ? name : undefined;
  }
  // A stack that runs keeps its addresses, also while the first one is down.
  const isUp = own?.services.some(({ kind }) => kind !== "");
  const kept = new Map(isUp === true ? Object.entries(own?.substitutes ?? {}) : []);
  const chosen = new Map(
    request.addresses.flatMap((address) => (kept.has(address) ? [[address, kept.get(address) ?? ""] as const] : [])),
  );
  const taken = new Set([
    ...chosen.values(),
    ...request.addresses.map((address) => String(readPort(address)?.hostPort)),
  ]);
  for (const address of request.addresses.filter((each) => !chosen.has(each))) {
    const holders = claimsOf(project, address).flatMap((claim) => findHolders(view, claim));
    const label = holders.map(labelBeside).find(Boolean);
    if (label === undefined) continue;
    const port = readPort(address);
    const substitute = port
      ? findFreePort(view, `${project} ${header.set} ${address}`, port.protocol, taken)
      : hostWith(label, address);
    if (substitute === undefined) continue;
    chosen.set(address, substitute);
    taken.add(substitute);
  }
  return Object.fromEntries(chosen);
}

/** See `PortUses`. */
export function findPortUses(view: StoreView, project: string, addresses: readonly string[]) {
  const claims = addresses.flatMap((address) => {
    const port = readPort(address);
    return port ? { address, claim: claimOfPort("", port) } : [];
  });
  const routed = claims.flatMap(({ address, claim }) =>
    rivalsOf(view, claim).flatMap((rival) => (rival.scope === claim.scope ? [] : [[address, rival.value] as const])),
  );
  const isOfVm = (claim: Claim): boolean =>
    findHolders(view, claim).some((holder) => holder.kind === "vm" && holder.project === project);
  return {
    routePorts: Object.fromEntries(routed),
    vmPorts: claims.filter(({ claim }) => isOfVm(claim)).map(({ address }) => address),
  };
}

function readPort(address: string) {
  const [, hostAddress, port, protocol] = /^([\d.]+):(\d+)\/(tcp|udp)$/.exec(address) ?? [];
  if (hostAddress === undefined) return undefined;
  return { hostAddress, hostPort: Number(port), protocol: protocol === "udp" ? "udp" : "tcp" } as const;
}

function hostOf(address: string): string {
  return address.replace(/\/.*/s, "");
}

function claimsOf(project: string, address: string): readonly Claim[] {
  const port = readPort(address);
  if (port !== undefined) return [claimOfPort("", port)];
  return [claimOfHost(project, hostOf(address), ""), claimOfRoutePath(project, address)];
}

/** One wildcard record in DNS then serves all further stacks. */
function hostWith(label: string, address: string): string {
  const own = comparableName(label).slice(0, MAXIMUM_LABEL_LENGTH).replaceAll(/^-|-$/g, "");
  return hostOf(address).replace(/^(\*\.)?/, `$1${own}.`);
}

/** The same stack gets the same port again, if that is free. */
function findFreePort(
  view: StoreView,
  seed: string,
  protocol: "tcp" | "udp",
  taken: ReadonlySet<string>,
): string | undefined {
  const { first, count } = SUBSTITUTE_PORTS;
  const start = hash("sha256", seed, "buffer").readUInt32BE();
  for (let step = 0; step < count; step++) {
    const hostPort = first + ((start + step) % count);
    const claim = claimOfPort("", { hostAddress: ANY_ADDRESS, hostPort, protocol });
    if (!taken.has(String(hostPort)) && findHolders(view, claim).length === 0) return String(hostPort);
  }
  return undefined;
}
