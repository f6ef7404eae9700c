/** Remembers which VMs get the new connections of each service, and plans the changes. No effects. */
import { entrancesOf } from "#model/network/egress.ts";
import type { NetworkMember, NetworkService } from "#model/network/network.ts";
import { type MemberChange, planTargets } from "../plan/plan-members.ts";

export interface ServiceTargets {
  /** Returns the IDs of the services that are concerned. */
  follow(changes: readonly MemberChange[]): ReadonlySet<string>;
  /** Chooses the targets again. */
  choose(service: NetworkService, blockedNodeIds: ReadonlySet<string>): TargetChoice;
  /** Forgets all other services. */
  keepOnly(services: ReadonlyMap<string, NetworkService>): void;
  /** Returns whether targets were chosen for the service before. */
  has(serviceId: string): boolean;
}

export interface TargetChoice {
  readonly service: NetworkService;
  readonly addresses: readonly string[];
  readonly isChanged: boolean;
  /**
   * The input for `conntrack --load-file`. UDP has no end, so a busy client would stay with a VM that has left for
   * ever. And TCP would repeat its SYN to a VM that is dead.
   */
  readonly endFlows: readonly string[];
}

const isUdp = ({ protocol }: { readonly protocol: string }): boolean => protocol === "udp";

/** @param offset see `planTargets` */
export function createServiceTargets(offset: number): ServiceTargets {
  const members = new Map<string, Map<string, NetworkMember>>();
  const chosen = new Map<string, readonly string[]>();
  return {
    follow(changes) {
      const serviceIds = new Set<string>();
      for (const { before, after } of changes) {
        for (const id of before?.member.serviceIds ?? []) {
          if (after?.member.serviceIds.includes(id) !== true) members.get(id)?.delete(before?.member.id ?? "");
          if (members.get(id)?.size === 0) members.delete(id);
          serviceIds.add(id);
        }
        if (after === undefined) continue;
        for (const id of after.member.serviceIds) {
          members.set(id, (members.get(id) ?? new Map<string, NetworkMember>()).set(after.member.id, after.member));
          serviceIds.add(id);
        }
      }
      return serviceIds;
    },
    choose(service, blockedNodeIds) {
      const { id, address, ports, isGroup = false } = service;
      const before = chosen.get(id) ?? [];
      const addresses = planTargets(members.get(id)?.values() ?? [], blockedNodeIds, offset);
      chosen.set(id, addresses);
      const gone = before.filter((target) => !addresses.includes(target));
      const entrances = entrancesOf(service).filter(
        (one) => isUdp(one) && (one.isOnNodes || one.floatingAddress !== undefined),
      );
      const called = [
        // Guests may also have called a group at the address of a service with its name.
        ...(address === undefined ? [] : [isGroup ? "--dst-nat" : `-d ${address}`]),
        ...entrances.map(({ port }) => `--dport ${port} --dst-nat`),
      ];
      const filters = [
        ...(isGroup || ports.some(isUdp) ? called.map((filter) => `-p udp ${filter}`) : []),
        ...(addresses.length === 0 ? [] : ["-p tcp --state SYN_SENT --dst-nat"]),
      ];
      const endFlows = gone.flatMap((target) => filters.map((filter) => `-D ${filter} -r ${target}`));
      return { service, addresses, isChanged: addresses.join() !== before.join(), endFlows };
    },
    keepOnly(services) {
      for (const id of chosen.keys()) if (!services.has(id)) chosen.delete(id);
    },
    has: (serviceId) => chosen.has(serviceId),
  };
}
