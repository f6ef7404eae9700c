/** Counts what is limited in amount: quotas, and the addresses, rules and services of a network. Changes nothing. */
import { isMessage } from "@bufbuild/protobuf";
import { ServiceSchema } from "#gen/api/blixard/v1/service_pb.ts";
import type { BlixardError } from "#base/errors.ts";
import { isProjectKind, type Kind, type KindView, type ObjectName, type ObjectOf } from "#kinds/kind.ts";
import {
  addressScope,
  MAXIMUM_PER_NETWORK,
  networkKind,
  networkOf,
  noAddressLeft,
  noRoomFor,
  reservationOf,
} from "#kinds/declared/network/network.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { holdingQuotasOf, projectKind, quotasOf } from "#kinds/declared/project.ts";
import { linksOfVm } from "#kinds/declared/vm-links.ts";
import { usageOfObject } from "#kinds/declared/volume.ts";
import { addressCountOf } from "#model/network/plan-address.ts";
import {
  holdingExceeded,
  noUsage,
  quotaExceeded,
  type Resource,
  resourceNames,
  type Usage,
  usageOfVm,
} from "#model/quota.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { holdersOf } from "#store/cache/check-quota.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export interface Pool {
  readonly resource: Resource | "objects" | "addresses";
  /** It completes "VM web needs …". */
  readonly description: string;
  /** This much is free before the apply. It is negative above a quota. */
  readonly free: number;
  /** @param more how much the apply adds up to this object, less all that it frees */
  refuse(object: ObjectName, more: number): BlixardError;
}

export type Amounts = readonly (readonly [pool: Pool, amount: number])[];
export type Pools = ReturnType<typeof createPools>;

/** The amount is negative where `after` is less. */
export function growthBetween(before: Amounts, after: Amounts): ReadonlyMap<Pool, number> {
  const growth = new Map<Pool, number>();
  for (const [pool, amount] of after) growth.set(pool, (growth.get(pool) ?? 0) + amount);
  for (const [pool, amount] of before) growth.set(pool, (growth.get(pool) ?? 0) - amount);
  return growth;
}

/** @param planned has the quotas and the networks of the apply, which are planned before all that they limit */
export function createPools(view: StoreView, planned: KindView) {
  const pools = new Map<string, Pool | undefined>();
  const reserved = planned.reservedAddresses ?? new Set<string>();
  const specOf = (project: string) => planned.object(projectKind, project, project)?.spec;
  const requestOf = (object: ObjectName) => ({
    project: object.project,
    title: `with ${titleOfObject(object)}, the apply`,
  });

  function take(key: string, amount: number, createPool: () => Pool | undefined): Amounts {
    const pool = pools.getOrInsertComputed(key, createPool);
    return pool === undefined ? [] : [[pool, amount]];
  }

  function ofUsage(project: string, usage: Usage): Amounts {
    return resourceNames.flatMap((resource) =>
      take(`${resource} ${project}`, usage[resource], () => {
        const spec = specOf(project);
        const limit = (spec && quotasOf(spec)[resource]) ?? Infinity;
        const refuse: Pool["refuse"] = (object, more) => {
          const growth = { ...requestOf(object), usage: { ...noUsage, [resource]: more } };
          return quotaExceeded(growth, resource, limit, holdersOf(view, project));
        };
        return { resource, description: "room in the quota", free: limit - view.usageOf(project)[resource], refuse };
      }),
    );
  }

  /** Images count as objects, too. */
  function ofRecord(project: string, usage: Usage): Amounts {
    const count = take(`objects ${project}`, 1, () => {
      const spec = specOf(project);
      const limit = (spec && holdingQuotasOf(spec).objectCount) ?? Infinity;
      const held = view.holdingOf(project, "objectCount");
      const refuse: Pool["refuse"] = (object, more) =>
        holdingExceeded(requestOf(object), "objectCount", { held, more, limit });
      return { resource: "objects", description: "room in the quota", free: limit - held, refuse };
    });
    return [...count, ...ofUsage(project, usage)];
  }

  /** The pool has only the addresses that the cluster may choose. Those that the apply fixes are claims. */
  function ofAddress(project: string, name: string, address = ""): Amounts {
    if (reserved.has(reservationOf(project, name, address))) return [];
    return take(`addresses ${project} ${name}`, 1, () => {
      const network = planned.object(networkKind, project, name);
      if (network === undefined) return undefined;
      const { id, range } = networkOf(network);
      const fixed = [...reserved].filter((each) => each.startsWith(reservationOf(project, name, "")));
      const held = [...view.claims(addressScope(id)).keys()].map((each) => reservationOf(project, name, each));
      const free = addressCountOf(range) - new Set([...fixed, ...held]).size;
      return {
        resource: "addresses",
        description: `an address in network ${name}`,
        free,
        refuse: () => noAddressLeft(network),
      };
    });
  }

  function ofMember({ name: kind, plural }: Kind, project: string, name: string): Amounts {
    return take(`${plural} ${project} ${name}`, 1, () => {
      const users = [...view.usersOf({ kind: networkKind.name, project, name }).values()];
      const free = MAXIMUM_PER_NETWORK - users.filter((user) => user.kind === kind).length;
      return {
        resource: "objects",
        description: `room in network ${name}`,
        free,
        refuse: () => noRoomFor(plural, name),
      };
    });
  }

  return {
    ofRecord,
    ofObject(kind: Kind, object: ObjectOf | undefined): Amounts {
      if (object === undefined || isProjectKind(kind)) return [];
      const { spec, metadata } = object;
      const networks = (kind.uses?.(spec) ?? []).filter((used) => used.kind === networkKind.name);
      return [
        ...ofRecord(metadata.project, usageOfObject(object)),
        ...networks.flatMap(({ name }) => ofMember(kind, metadata.project, name)),
        ...(isMessage(object, ServiceSchema)
          ? ofAddress(metadata.project, object.spec.network, object.assigned?.address)
          : []),
      ];
    },
    /** It counts the addresses that the VM has claimed, in the network of its present or its pending settings. */
    ofStoredVm(vm: VmIntent): Amounts {
      const { uses, claims } = linksOfVm(vm);
      const names = new Set(uses.filter(({ kind }) => kind === networkKind.name).map(({ name }) => name));
      const addresses = [...names].flatMap((name) => {
        const scope = addressScope(view.object(networkKind, vm.project, name)?.metadata.id ?? "");
        const held = new Set(claims.filter((claim) => claim.scope === scope).map(({ value }) => value));
        return [...held].flatMap((address) => ofAddress(vm.project, name, address));
      });
      return [...ofUsage(vm.project, usageOfVm(vm)), ...addresses];
    },
    ofVm(vm: Pick<VmIntent, "project" | "spec" | "imageDiskBytes" | "pending" | "volumes">): Amounts {
      const { network } = vm.spec;
      return [
        ...ofUsage(vm.project, usageOfVm(vm)),
        ...(network.kind === "private" ? ofAddress(vm.project, network.network, network.address) : []),
      ];
    },
  };
}
