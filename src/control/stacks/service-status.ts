/** Says what a service does now, from its VMs, its published ports and its routes. Pure. */
import { create } from "@bufbuild/protobuf";
import { JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { type StackService, type StackServiceStatus, StackServiceStatusSchema } from "#gen/api/blixard/v1/stack_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { urlOf, urlPortOf } from "#kinds/declared/network/route.ts";
import { membersWithServices } from "#kinds/declared/network/vm-services.ts";
import { type Standing, standingOf } from "#model/network/serving.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { listedVmToMessage } from "#wire/vm-message.ts";
import { routesOf } from "./guess-services.ts";
import { type Workload, workloadOf, workloadPathOf } from "./stack-objects.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { stoppedProgramsOf } from "#model/program-restart.ts";

type Activity = Pick<StackServiceStatus, "state" | "health" | "message" | "wantedCount" | "servingCount" | "lastRun">;

interface Member extends Standing {
  readonly vm: Vm;
}

const AT_REST = { health: "", message: "", wantedCount: 0, servingCount: 0 };

const statesOfRuns: Readonly<Record<JobRunState, string>> = {
  [JobRunState.UNSPECIFIED]: "idle",
  [JobRunState.PENDING]: "starting",
  [JobRunState.RUNNING]: "running",
  [JobRunState.SUCCEEDED]: "completed",
  [JobRunState.FAILED]: "failed",
  [JobRunState.TIMED_OUT]: "failed",
  [JobRunState.CANCELLED]: "stopped",
  [JobRunState.UNKNOWN]: "failed",
};

/** @param neighbours all services of its stack */
export function statusOfService(
  view: StoreView,
  project: string,
  service: StackService,
  neighbours: readonly StackService[],
): StackServiceStatus {
  const workload = workloadOf(view, project, service);
  if (workload === undefined) return create(StackServiceStatusSchema, { state: "absent" });
  const members = membersOf(view, workload);
  const [main] = workload.programs;
  const others = neighbours.filter((each) => each !== service && workloadPathOf(each) === workloadPathOf(service));
  // The programs of a VM share its ports and its routes. The main one has those that no other has asked for.
  const isOwn = (asks: (each: StackService) => boolean): boolean =>
    asks(service) || (service.program === "" && !others.some(asks));
  const routes = routesOf(view, workload).filter(
    ({ metadata, spec }) =>
      !spec.disabled &&
      isOwn(({ objects }) => objects.some(({ kind, name }) => kind === "route" && name === metadata.name)),
  );
  const isStopped = stoppedProgramsOf(workload.vm?.intent ?? {}).includes(service.program || MAIN_PROGRAM);
  return create(StackServiceStatusSchema, {
    ...(isStopped ? { ...AT_REST, state: "stopped" } : activityOf(view, workload, members)),
    vms: members.map(({ vm }) => listedVmToMessage(vm)),
    image: workload.programs.find(({ name }) => name === service.program)?.image || (main?.image ?? ""),
    ports: portsOf(workload, members).filter(({ targetPort, protocol }) =>
      isOwn(({ targetPorts }) => targetPorts.includes(`${targetPort}/${protocol}`)),
    ),
    urls: routes.map(({ spec }) => urlOf(spec, urlPortOf(view, spec))).toSorted(),
  });
}

function membersOf(view: StoreView, { id, vm, selectors }: Workload): readonly Member[] {
  const all = vm === undefined ? membersWithServices(view, id) : [{ vm, services: selectors() }];
  return all
    .map((each) => ({ vm: each.vm, ...standingOf(each.vm, each.services) }))
    .filter(({ phase }) => phase !== "leaving")
    .toSorted((left, right) => (left.vm.intent.name < right.vm.intent.name ? -1 : 1));
}

function activityOf(view: StoreView, { kind, project, name, vm }: Workload, members: readonly Member[]): Activity {
  if (kind === jobKind.name) {
    const [lastRun] = view.object(jobKind, project, name)?.assigned?.runs ?? [];
    const state = statesOfRuns[lastRun?.state ?? JobRunState.UNSPECIFIED] ?? "idle";
    return { ...AT_REST, state, message: lastRun?.message ?? "", lastRun };
  }
  const group = vm === undefined ? view.object(groupKind, project, name) : undefined;
  const wantedCount = group === undefined ? 1 : assignedOf(group).count;
  const rest = vm === undefined ? (wantedCount === 0 ? "stopped" : undefined) : restOf(vm);
  if (rest !== undefined) return { ...AT_REST, state: rest, message: vm?.status.message ?? "" };
  const servingCount = members.filter(({ phase }) => phase === "serving").length;
  const idle = members.filter(({ phase }) => phase !== "serving");
  const worst = idle.find((member) => !isStarting(member)) ?? idle[0];
  const counts = { wantedCount, servingCount, message: servingCount >= wantedCount ? "" : (worst?.problem ?? "") };
  if (servingCount > 0)
    return { ...counts, state: "running", health: servingCount >= wantedCount ? "healthy" : "degraded" };
  if (worst === undefined || isStarting(worst)) return { ...counts, state: "starting", health: "starting" };
  return { ...counts, state: stateOfTrouble(worst), health: "unhealthy" };
}

/** Returns undefined if the VM should serve. */
function restOf({ intent, status }: Vm): string | undefined {
  if (intent.desiredState === "stopped" || intent.desiredState === "paused") return intent.desiredState;
  const hasCompleted = status.state === "stopped" && status.completion?.generation === intent.generation;
  return hasCompleted ? "completed" : undefined;
}

function isStarting({ phase, vm }: Member): boolean {
  return phase === "starting" && vm.status.nextRestartTimeMs === undefined;
}

function stateOfTrouble({ phase, vm: { status } }: Member): string {
  if (status.nextRestartTimeMs !== undefined) return "restarting";
  if (phase === "unplaced") return "starting";
  if (status.state === "paused") return "paused";
  return phase === "down" || phase === "lost" ? "failed" : "running";
}

function portsOf({ vm, selectors }: Workload, members: readonly Member[]) {
  // A stopped VM gets its pending settings when it starts.
  const { network } = (vm?.intent.desiredState === "stopped" ? wantedSettings(vm.intent) : vm?.intent)?.spec ?? {};
  const fixed =
    network !== undefined && "ports" in network ? network.ports.filter(({ hostPort }) => hostPort !== 0) : [];
  const ofVms = [...fixed, ...members.flatMap((member) => member.vm.status.publishedPorts)].map(
    ({ hostAddress, hostPort, guestPort, protocol }) => ({ hostAddress, hostPort, targetPort: guestPort, protocol }),
  );
  const ofServices = selectors().flatMap(({ ports }) =>
    ports.flatMap(({ published, targetPort, protocol }) =>
      published === undefined
        ? []
        : { hostAddress: published.hostAddress, hostPort: published.hostPort, targetPort, protocol },
    ),
  );
  return [...new Map([...ofVms, ...ofServices].map((port) => [`${port.hostPort}/${port.protocol}`, port])).values()];
}
