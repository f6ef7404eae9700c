/**
 * Says who is behind an address of one network. The reader knows only addresses, so whatever it reports stays within the
 * network of the VM. Pure.
 */
import { rangeContains, readRange } from "#model/address-range.ts";
import type { CallParty } from "#model/calls/call-counts.ts";
import type { CallEnds } from "#model/calls/observed-calls.ts";
import type { NetworkMember, NetworkService } from "#model/network/network.ts";
import { selects } from "#model/network/plan-connection.ts";
import type { NetworkView } from "#network/plan/network-state.ts";
import type { ReadFacts } from "../messages.ts";

export type Parties = ReturnType<typeof createParties>;

/** The calls of a VM are reported a while after it was deleted, so this many former members stay known. */
const FORMER_MEMBERS = 256;

export function partyOf({ name, owner }: NetworkMember): CallParty {
  if (owner?.kind === "group") return { kind: "group", name: owner.name, program: "", version: owner.version };
  return owner?.kind === "job" ? party("job", owner.name) : party("vm", name);
}

export function createParties(first: NetworkView) {
  let view = first;
  const byAddress = new Map<string, NetworkMember>();
  /** It holds the members behind each address of a service that was asked for. */
  const selected = new Map<NetworkService, readonly NetworkMember[]>();
  let isOutdated = true;

  function memberAt(address: string): NetworkMember | undefined {
    if (isOutdated) {
      const former = [...byAddress].filter(([, { id }]) => !view.members.has(id)).slice(-FORMER_MEMBERS);
      byAddress.clear();
      for (const [key, member] of former) byAddress.set(key, member);
      for (const member of view.members.values()) byAddress.set(member.address, member);
      isOutdated = false;
    }
    return byAddress.get(address);
  }

  /** A declared service shares its address with the group whose name it has taken, and has only its own ports. */
  function serviceAt(address: string, port: number): NetworkService | undefined {
    const services = [...view.services.values()].filter((service) => service.address === address);
    const isDeclared = ({ ports }: NetworkService) => ports.some((one) => one.port === port && one.protocol === "tcp");
    const groupOf = ({ name }: NetworkService) =>
      view.services.values().find((one) => one.isGroup === true && one.name === name);
    return services.find(isDeclared) ?? (services[0] && (groupOf(services[0]) ?? services[0]));
  }

  /** Returns the VMs that a call to this address may have reached. */
  function membersAt(address: string, port: number): readonly NetworkMember[] {
    const service = serviceAt(address, port);
    if (service === undefined) return [memberAt(address)].filter((member) => member !== undefined);
    return selected.getOrInsertComputed(service, () =>
      [...view.members.values()].filter(({ labels }) => selects(service.selector, labels)),
    );
  }

  function partyAt(address: string, port = 0, serverName = address): CallParty {
    const [one, ...others] = membersAt(address, port).map(partyOf);
    if (one !== undefined && others.every(({ kind, name }) => kind === one.kind && name === one.name)) {
      return others.every(({ version }) => version === one.version) ? one : { ...one, version: 0 };
    }
    const service = serviceAt(address, port);
    if (service !== undefined) return party(service.isGroup === true ? "group" : "vm", service.name);
    const range = readRange(view.network.range);
    const isInside = view.network.isUserNetwork !== true && range !== undefined && rangeContains(range, address);
    return isInside ? party("vm", "") : party("outside", serverName);
  }

  /** The proxies carry the requests of routes, and the clients of published ports. */
  function clientOfProxy({ labels }: NetworkMember, port: number): CallParty {
    const routes = [...view.routes.values()].filter(({ serviceId, targetPort }) => {
      const service = view.services.get(serviceId);
      return targetPort === port && service !== undefined && selects(service.selector, labels);
    });
    return routes.length === 0
      ? party("outside", "")
      : party("route", routes.length === 1 ? (routes[0]?.name ?? "") : "");
  }

  return {
    view: (): NetworkView => view,
    /** Call it after each change, because the maps of a view change in place. */
    update(next: NetworkView): void {
      view = next;
      isOutdated = true;
      selected.clear();
    },
    memberAt,
    membersAt,
    partyAt,
    endsOf(own: NetworkMember, { side, peer, port, serverName }: ReadFacts): CallEnds {
      if (side === "client") return { caller: partyOf(own), callee: partyAt(peer, port, serverName) };
      const caller = partyAt(peer);
      return { caller: caller.kind === "outside" ? clientOfProxy(own, port) : caller, callee: partyOf(own) };
    },
  };
}

function party(kind: CallParty["kind"], name: string): CallParty {
  return { kind, name, program: "", version: 0 };
}
