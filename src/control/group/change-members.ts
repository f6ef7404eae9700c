/** Turns a plan into requests about VMs. They pass the usual admission, so quotas, addresses and volumes work as ever. */
import type { Group, GroupVersion } from "#gen/api/blixard/v1/group_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { mayOverlap } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { newVmOf } from "#kinds/vm-settings.ts";
import { provesCheck } from "#model/vm/ready-patience.ts";
import type { VmAdmission } from "../vm/vm-admission.ts";
import { reasonOfRefusal } from "./find-obstacle.ts";
import type { Work } from "./group-watch.ts";
import type { Member } from "../judge/members.ts";
import type { GroupPlan } from "./plan-group.ts";
import type { Reason } from "../judge/verdict.ts";

export interface MemberEffects {
  readonly vms: VmAdmission;
  readonly newId: () => string;
  readonly signal: AbortSignal;
}

export type MemberRequest = (effects: MemberEffects) => Promise<unknown>;

const CONCURRENT_REQUESTS = 16;
/** The rest follow in the next pass, so that a large group does not delay the others. */
const REQUESTS_PER_PASS = 64;
const SUFFIX_LENGTH = 5;

/** Deletions come first, and then the members of a new version. No list is empty. */
export function requestsOf(
  group: ObjectOf<Group>,
  plan: GroupPlan,
  members: readonly Member[],
): Map<Work, readonly MemberRequest[]> {
  const { project, name, id } = group.metadata;
  const request = { project, caller: `group ${name}` };

  const change =
    (kind: "delete" | "restart", { vm }: Member): MemberRequest =>
    ({ vms, signal }) =>
      vms.changeVm(kind, { ...request, vm: vm.intent.id }, signal);

  const update =
    (version: GroupVersion, { vm }: Member): MemberRequest =>
    ({ vms, signal }) =>
      vms.updateVm({ ...request, ...newVmOf(version), vm: vm.intent.id, removedLabels: [], isWhole: true }, signal);

  const create =
    (version: GroupVersion): MemberRequest =>
    async ({ vms, newId, signal }) => {
      const overlap = mayOverlap(group.spec, version) && { mayOverlap: true };
      const wasProved = isInProgress(version) && version.release?.mustPassCheck === true;
      const check = (wasProved || members.some(({ vm }) => provesCheck(vm))) && { mustPassCheck: true };
      const owner = { kind: groupKind.name, id, name, version: version.number, ...overlap, ...check };
      const vmName = `${name}-v${version.number}-${newId().slice(-SUFFIX_LENGTH)}`;
      try {
        await vms.createVm({ ...request, ...newVmOf(version), name: vmName, owner }, signal);
      } catch (error) {
        if (!(error instanceof BlixardError)) throw error;
        // Each attempt has another name, and each new message would be a write to the store.
        throw new BlixardError(error.code, error.message.replaceAll(`VM ${vmName}`, "a new member"), { cause: error });
      }
    };

  const known = (wanted: number) => assignedOf(group).versions.filter(({ number }) => number === wanted);
  const creations = [...Map.groupBy(plan.create, (number) => number)];
  const all: (readonly [Work, readonly MemberRequest[]])[] = [
    ["remove", plan.remove.map((member) => change("delete", member))],
    ...creations.map(([number, same]) => [number, same.flatMap(known).map(create)] as const),
    ["restart", plan.restart.map((member) => change("restart", member))],
    ["update", plan.update.flatMap((member) => known(member.version).map((version) => update(version, member)))],
  ];
  return new Map(all.filter(([, requests]) => requests.length > 0));
}

/** Resolves with the first refusal, if there is one. @throws BlixardError NOT_LEADER, STORE_* */
export async function sendRequests(requests: readonly MemberRequest[], effects: MemberEffects) {
  const refusals: Reason[] = [];
  await forEachConcurrently(requests.slice(0, REQUESTS_PER_PASS), CONCURRENT_REQUESTS, async (request) => {
    try {
      await request(effects);
    } catch (error) {
      refusals.push(reasonOfRefusal(error));
    }
  });
  return refusals[0];
}
