/**
 * Stops, starts and restarts services, through the requests of their groups, VMs and jobs. If services share a VM, a
 * request for some of them touches only their programs.
 */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { type Job, JobService } from "#gen/api/blixard/v1/job_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { formatDuration } from "#base/quantity.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import { withDependencies } from "../../compose/read/dependencies.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../usage-error.ts";
import { waitForVm } from "../../vm/wait-for-vm.ts";
import { startLimit, type TimeLimit, VM_TIMEOUT_MS } from "../../wait.ts";
import { waitForMembersToEnd } from "../group/change.ts";
import { followRelease } from "../group/follow-release.ts";
import { followRun } from "../job.ts";
import type { OpenStack } from "./open-stack.ts";
import { hasProgramIn, isActive, replicasOf, runnerOf } from "./replicas.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";

/** The services that one group, VM or job runs. */
export type Runner = readonly [StackService, ...StackService[]];

const CONCURRENT_CHANGES = 16;
/** The programs of a container image get this long to end, unless they have a `stop_grace_period`. */
const USUAL_GRACE_MS = 10_000;

/** Returns the runners of those services that exist. A runner has all its services, also those that were not chosen. */
export function runnersOf(services: readonly StackService[], names: readonly string[]): readonly Runner[] {
  const existing = services.filter((service) => replicasOf(service).length > 0);
  return [...Map.groupBy(existing, runnerOf).values()].flatMap(([first, ...others]): Runner[] =>
    first !== undefined && [first, ...others].some(({ name }) => names.includes(name)) ? [[first, ...others]] : [],
  );
}

export function isUp(services: readonly StackService[]): boolean {
  return services.flatMap(replicasOf).some(isActive);
}

function chosenOf(runner: readonly StackService[], names: readonly string[]): readonly StackService[] {
  return runner.filter(({ name }) => names.includes(name));
}

/** Returns the runners in which a chosen service does not run. */
export function withStoppedServices(runners: readonly Runner[], names: readonly string[]): readonly Runner[] {
  return runners.filter((runner) => chosenOf(runner, names).some((service) => !isUp([service])));
}

/** Returns the programs of the chosen services. The list is empty if the request is for the whole runner. */
function programsOf(runner: Runner, names: readonly string[]): string[] {
  const all = withPrograms(runner);
  const chosen = chosenOf(all, names);
  return chosen.length === all.length ? [] : chosen.map(({ program }) => program || MAIN_PROGRAM);
}

function withPrograms(runner: Runner): readonly StackService[] {
  return runner.filter((service) => (service.status?.vms ?? []).every((vm) => hasProgramIn(vm, service)));
}

/** @throws BlixardError USAGE if the verb would also hit a service that was not chosen */
export function refuseNeighbours(runners: readonly Runner[], names: readonly string[], verb: string): void {
  for (const runner of runners) {
    const all = runner.map(({ name }) => name);
    const others = all.filter((name) => !names.includes(name));
    if (others.length === 0) continue;
    usageError(
      `${all.join(" and ")} share data or a network, so they are one ${runner[0].kind === "vm" ? "VM" : runner[0].kind}, and cannot ${verb} one by one`,
      `Name all of them: \`blixard compose ${verb} ${[...names, ...others].join(" ")}\`.`,
    );
  }
}

/** A shorter time only makes the script wait a little. A longer one would not protect the data as it expects. */
export function refuseLongerTimeout(runners: readonly Runner[], timeoutMs = 0): void {
  for (const [{ name, status }] of runners) {
    const vm = status?.vms[0];
    const graceMs = vm?.spec?.stopTimeout === undefined ? USUAL_GRACE_MS : durationMs(vm.spec.stopTimeout);
    if (vm === undefined || timeoutMs <= graceMs) continue;
    usageError(
      `--timeout cannot give service "${name}" more than ${formatDuration(graceMs)} to end`,
      `Give it \`stop_grace_period: ${formatDuration(timeoutMs)}\`, which also holds for releases and moves.`,
    );
  }
}

/** Runners come after those that they depend on. Without the files, all are in one wave. */
function wavesOf({ project }: OpenStack, runners: readonly Runner[]): readonly (readonly Runner[])[] {
  const namesOf = (runner: Runner) => runner.map(({ name }) => name);
  const needs = new Map(runners.map((each) => [each, new Set(project && withDependencies(project, namesOf(each)))]));
  const waves: (readonly Runner[])[] = [];
  for (let left = runners; left.length > 0;) {
    const all = left;
    const free = all.filter((one) =>
      all.every((other) => other === one || !other.some(({ name }) => needs.get(one)?.has(name))),
    );
    // The files may have changed since the runners were made, so that these now wait for each other.
    const wave = free.length > 0 ? free : all;
    waves.push(wave);
    left = all.filter((runner) => !wave.includes(runner));
  }
  return waves;
}

async function changeInWaves(
  { context }: OpenStack,
  waves: readonly (readonly Runner[])[],
  names: readonly string[],
  done: string,
  change: (service: StackService, runner: Runner) => Promise<unknown>,
): Promise<void> {
  for (const wave of waves) {
    await forEachConcurrently(wave, CONCURRENT_CHANGES, async (runner) => {
      if (chosenOf(withPrograms(runner), names).length > 0) await change(runner[0], runner);
      await context.printer.note(...chosenOf(runner, names).map(({ name }) => `Service ${name} is ${done}.`));
    });
  }
}

/** @param force a VM gets no time to end. The members of a group always finish their requests, and a single program its stop */
export function stopRunners(
  stack: OpenStack,
  runners: readonly Runner[],
  names: readonly string[],
  force = false,
): Promise<void> {
  const { context } = stack;
  const { node } = context;
  const waves = wavesOf(stack, runners).toReversed();
  return changeInWaves(stack, waves, names, "stopped", async ({ kind, object: name }, runner) => {
    if (kind === "job") return node.client(JobService).cancelJob({ name });
    if (kind === "group") {
      const group = await node.client(GroupService).updateGroup({ name, spec: { stopped: true } });
      return waitForMembersToEnd(context, group as ObjectOf, VM_TIMEOUT_MS, "stopped");
    }
    const staysUp = isUp(runner.filter((service) => !names.includes(service.name)));
    const request = staysUp ? { programs: programsOf(runner, names) } : { force };
    const vm = requireVm(await node.client(VmService).stopVm({ vm: name, ...request }));
    return waitForVm(context, startLimit(VM_TIMEOUT_MS), staysUp ? "running" : "stopped", vm);
  });
}

export function startRunners(
  stack: OpenStack,
  runners: readonly Runner[],
  names: readonly string[],
  timeoutMs?: number,
): Promise<void> {
  const limit = startLimit(timeoutMs ?? VM_TIMEOUT_MS);
  return changeInWaves(stack, wavesOf(stack, runners), names, "started", (service, runner) =>
    start(stack.context, service, { isRunning: isUp(runner), programs: programsOf(runner, names) }, limit),
  );
}

/** A group restarts one member after the other, so no request fails. */
export function restartRunners(stack: OpenStack, runners: readonly Runner[], names: readonly string[]): Promise<void> {
  const { context } = stack;
  return changeInWaves(stack, wavesOf(stack, runners), names, "restarted", async (service, runner) => {
    const { kind, object: name, status } = service;
    const programs = programsOf(runner, names);
    if (kind === "job" || !isUp(runner))
      return start(context, service, { isRunning: false, programs }, startLimit(VM_TIMEOUT_MS));
    if (kind === "group" && programs.length === 0)
      return followRelease(context, await context.node.client(GroupService).restartGroup({ name }), {});
    for (const each of kind === "group" ? (status?.vms ?? []).map(({ id }) => id) : [name]) {
      const vm = requireVm(await context.node.client(VmService).restartVm({ vm: each, programs }));
      await waitForVm(context, startLimit(VM_TIMEOUT_MS), "restarted", vm);
    }
    return undefined;
  });
}

async function start(
  context: CommandContext,
  { kind, object: name }: StackService,
  { isRunning, programs }: { readonly isRunning: boolean; readonly programs: string[] },
  limit: TimeLimit,
): Promise<unknown> {
  const { node } = context;
  if (kind === "group") {
    const group = await node.client(GroupService).updateGroup({ name, spec: { stopped: false } });
    return followRelease(context, group, { timeout: limit.timeoutMs });
  }
  if (kind === "vm") {
    const vm = requireVm(await node.client(VmService).startVm({ vm: name, programs }));
    return waitForVm(context, limit, "running", vm);
  }
  const job = await node.client(JobService)[isRunning ? "getJob" : "runJob"]({ name });
  return followRun(context, job as ObjectOf<Job>, { timeout: limit.timeoutMs });
}
