/** A team ships good and bad versions of the group `shop`, which is behind a service with a check. */
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import { badPrograms } from "../world/programs.ts";
import { type Operation, operation, type Scene } from "./operation.ts";

const name = "shop";

export async function createShop({ caller, cluster, random }: Scene): Promise<void> {
  await caller.call(NetworkService.method.createNetwork, { name });
  const service = { network: name, select: [`group=${name}`], ports: ["80"], check: "tcp" };
  await caller.call(ServiceService.method.createService, { name, spec: service });
  const network = { kind: { case: "private", value: { network: name } } } as const;
  const vm = { image: "small", commandLine: "program=good", network };
  const times = { canary: { seconds: random.pick([0n, 60n, 60n]) }, deadline: { seconds: 90n } };
  await caller.call(GroupService.method.createGroup, {
    name,
    spec: { vm, count: 3, surge: random.pick([0, 1, 1, 2]), ...times },
  });
  await cluster.clock.delay(random.pick([5000, 20_000, 20_000]));
}

export const releaseOperation: Operation = operation(GroupService.method.updateGroup, 10, ({ cluster, random }) => {
  const group = cluster.view().object(groupKind, "default", name);
  // Most releases may run to their end.
  if (group === undefined || (isInProgress(assignedOf(group).versions[0]) && random.chance(0.9))) return undefined;
  const program = random.chance(0.5) ? "good" : random.pick(badPrograms);
  return { request: { name, spec: { vm: { commandLine: `program=${program} build=${random.below(1000)}` } } } };
});
