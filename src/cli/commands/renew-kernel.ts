/** `blixard vm renew-kernel` */
import { create } from "@bufbuild/protobuf";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ListVmsResponseSchema, type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import { inProject } from "#model/project.ts";
import { pagesOf } from "../client/node-connection.ts";
import { requireVm } from "../client/read-vm-states.ts";
import { defineCommand, flag } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { exitCodes } from "../failure.ts";
import { allProjectsOption, nodeOptions } from "../node-options.ts";
import { createFilter, filterOptions } from "../vm/vm-filter.ts";
import { waitForVm } from "../vm/wait-for-vm.ts";
import { startLimit, VM_TIMEOUT_MS } from "../wait.ts";
import { followRelease } from "./group/follow-release.ts";

export const vmRenewKernel = defineCommand({
  summary: "Boots the containers that run an older kernel or runtime than their nodes have.",
  description:
    "It takes one group or VM after the other, and waits until that serves again. Groups come first: each gets a release that replaces its members one by one, as with `group restart`. A single VM is restarted, so it is down for the time of a boot. The command stops at the first failure, and can be repeated. It exits with 1 if it had to leave something out, and says why.",
  options: {
    label: filterOptions.label,
    allProjects: allProjectsOption,
    dryRun: flag("Only list what would be renewed."),
    ...nodeOptions,
  },
  examples: {
    "See what is affected": "blixard vm renew-kernel --all-projects --dry-run",
    "Renew the guests of all projects": "blixard vm renew-kernel --all-projects",
    "Renew only some": "blixard vm renew-kernel --label tier=web",
  },
  async run(context, _arguments, { label, allProjects, dryRun }) {
    const { node, printer } = context;
    const filter = createFilter({ label, state: [], node: undefined });
    const pages = await pagesOf(node.client(VmService).listVms, { filter, allProjects });
    const older = pages.flatMap((page) => page.vms).filter(({ olderKernel }) => olderKernel !== undefined);
    const renewed: Vm[] = [];
    // A kernel that does not work shows in a group, whose old members go on serving.
    const ordered = older.toSorted(
      (left, right) => Number(left.owner === undefined) - Number(right.owner === undefined),
    );
    for (const [title, vms] of Map.groupBy(ordered, titleOf)) {
      const [first] = vms;
      if (first === undefined) continue;
      const obstacle = await findObstacle(context, first);
      if (obstacle !== undefined) {
        await printer.warn(`${title} is left out: ${obstacle}`);
        continue;
      }
      await printer.note(dryRun ? `Would renew ${title}.` : `Renewing ${title}.`);
      if (!dryRun) await renew(context, first);
      renewed.push(...vms);
    }
    const count = `${renewed.length} of ${older.length} older ${older.length === 1 ? "guest" : "guests"}`;
    const result =
      older.length === 0 ? "no guest is older than its node" : `${count} ${dryRun ? "can be " : ""}renewed`;
    await printer.outcome(ListVmsResponseSchema, create(ListVmsResponseSchema, { vms: renewed }), result);
    return renewed.length === older.length ? exitCodes.done : exitCodes.yourFault;
  },
});

function titleOf({ owner, name, project }: Vm): string {
  return `${owner === undefined ? `VM ${name}` : `group ${owner.name}`}${inProject(project)}`;
}

/** The VM is read again, because earlier renewals may have taken hours. A member stands for its group. */
async function findObstacle({ node }: CommandContext, listed: Vm): Promise<string | undefined> {
  const { id, owner, project } = listed;
  if (owner === undefined) {
    const { olderKernel } = requireVm(await node.client(VmService).getVm({ vm: id, project }));
    return olderKernel === undefined ? "it has been stopped or restarted meanwhile" : olderKernel.obstacle || undefined;
  }
  if (listed.olderKernel?.obstacle) return listed.olderKernel.obstacle;
  // A restart repeats the last good version, and so would cancel the release.
  const group = await node.client(GroupService).getGroup({ name: owner.name, project });
  return assignedOf(group).versions.some(isInProgress) ? "a release of it is in progress" : undefined;
}

async function renew(context: CommandContext, { id, owner, project }: Vm): Promise<void> {
  const { node } = context;
  if (owner === undefined) {
    const vm = requireVm(await node.client(VmService).restartVm({ vm: id, project }));
    await waitForVm(context, startLimit(VM_TIMEOUT_MS), "restarted", vm);
  } else {
    await followRelease(context, await node.client(GroupService).restartGroup({ name: owner.name, project }), {});
  }
}
