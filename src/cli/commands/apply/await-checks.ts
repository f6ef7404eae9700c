/** A guest is often ready before its application passes the check of its service. Until then, it replaces no other VM. */
import { type Service, type ServiceMember, ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { isProblemOfCheck } from "#model/network/service-members.ts";
import { pagesOf } from "../../client/node-connection.ts";
import type { CommandContext } from "../../context.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { startLimit, waitFor } from "../../wait.ts";

const INTERVAL_MS = 250;
/** The program has this long to open its port, and the service to check it again. */
const FIRST_CHECK_MS = 10_000;

type Named = Pick<Vm, "name" | "project">;

/**
 * Waits until the VMs that stay pass their checks, in each service that is about to lose a VM that serves. An earlier
 * command may have stopped at one of them.
 * @param next these VMs stop next
 * @param later these stop later, so their checks do not count
 * @throws as `waitFor`
 */
export async function awaitOtherMembers(
  context: CommandContext,
  next: readonly Named[],
  later: readonly Named[],
  timeoutMs: number,
): Promise<void> {
  for (const project of new Set(next.map((vm) => vm.project))) {
    const namesOf = (vms: readonly Named[]) =>
      new Set(vms.filter((vm) => vm.project === project).map(({ name }) => name));
    const [stopping, ignored] = [namesOf(next), namesOf([...next, ...later])];
    const [name = ""] = stopping;
    await awaitMembers(context, { name, project }, "free to stop", timeoutMs, (members) => {
      const losesOne = members.some(({ vmName, problem }) => stopping.has(vmName) && problem === "");
      return losesOne ? members.filter(({ vmName }) => !ignored.has(vmName)) : [];
    });
  }
}

/** The clients of a pruned service may go to any other of its network, so each must have a VM that passes its check. */
export async function awaitOtherServices(
  context: CommandContext,
  pruned: readonly Named[],
  timeoutMs: number,
): Promise<void> {
  for (const leaving of pruned) {
    await awaitMembers(context, leaving, "free to go", timeoutMs, (members, { metadata, spec, status }, all) => {
      const old = all.find((each) => each.metadata?.name === leaving.name);
      // Without a result, its guests may be simulated.
      const isServing = old?.status?.members.some(({ check }) => check?.passing) === true;
      const stays = !pruned.some(({ name, project }) => name === metadata?.name && project === leaving.project);
      return isServing && stays && spec?.network === old.spec?.network && status?.servingCount === 0 ? members : [];
    });
  }
}

/** Gives new VMs a moment to pass the checks of these services. One that still fails becomes a warning. */
export async function awaitFirstChecks(context: CommandContext, services: readonly Named[]): Promise<void> {
  for (const [project, some] of Map.groupBy(services, (service) => service.project)) {
    const names = some.map(({ name }) => name);
    await awaitMembers(context, { name: names[0] ?? "", project }, "serving", FIRST_CHECK_MS, (members, { metadata }) =>
      names.includes(metadata?.name ?? "") ? members.filter(({ check }) => check !== undefined) : [],
    ).catch((error: unknown) => {
      if (!(error instanceof WaitTimeoutError)) throw error;
    });
  }
}

async function awaitMembers(
  context: CommandContext,
  { name, project }: Named,
  goal: string,
  timeoutMs: number,
  select: (members: readonly ServiceMember[], service: Service, all: readonly Service[]) => readonly ServiceMember[],
): Promise<void> {
  const services = context.node.client(ServiceService);
  await waitFor(context, startLimit(timeoutMs), {
    name,
    goal,
    hint: "`blixard service list` shows how many VMs serve.",
    intervalMs: INTERVAL_MS,
    async *read(call) {
      const pages = await pagesOf((page: { project: string }) => services.listServices(page, call), { project });
      yield pages.flatMap((page) => page.items);
    },
    judge(all) {
      for (const service of all) {
        const { metadata, status } = service;
        const member = status && select(status.members, service, all).find(({ problem }) => isProblemOfCheck(problem));
        if (member === undefined) continue;
        const reason = `service ${metadata?.name} does not use ${member.vmName}, because ${member.problem}`;
        const hint = `See \`blixard vm logs ${member.vmName}\`. Correct the file or go back to its last version, and apply it again.`;
        return { state: "waiting", detail: reason, reason, hint };
      }
      return undefined;
    },
  });
}
