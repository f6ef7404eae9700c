/** `compose up` without `--detach`: it prints the output of the services until they end, or until Ctrl-C stops them. */
import { setTimeout as delay } from "node:timers/promises";
import { JobRunState, JobService } from "#gen/api/blixard/v1/job_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { isActive as isRunActive } from "#kinds/declared/job/runs.ts";
import { FOLLOW_INTERVAL_MS } from "#view/log/log-pages.ts";
import { timestampMs } from "#view/time.ts";
import { afterInterrupt, type OpenStack, readServices } from "./open-stack.ts";
import { exitCodeOfVm } from "./replicas.ts";
import { isUp, runnersOf, stopRunners } from "./runners.ts";
import type { StackLog } from "./stack-log.ts";

export interface Attachment {
  /** The command has started these services. */
  readonly names: readonly string[];
  /** These jobs run now, because their end is what the command waits for. */
  readonly finishers: readonly string[];
  /** All services stop after the first end of this sort. */
  readonly abortsOn: "exit" | "failure" | undefined;
  readonly exitCodeFrom: string | undefined;
}

interface End {
  readonly name: string;
  readonly exitCode: number;
}

/** Docker reports this for a container that it has stopped with SIGTERM. */
const STOPPED = 143;

/** Resolves with the exit code. */
export async function attach(stack: OpenStack, log: StackLog, attachment: Attachment): Promise<number> {
  const { io, signal } = stack.context;
  try {
    if (io.stdin.isTerminal) await stack.context.printer.note("Ctrl-C stops the services. With --detach, they run on.");
    const end = await watch(stack, log, attachment);
    if (end === undefined) return 0;
    await stack.context.printer.note(`Stopping all services, because ${end.name} has exited.`);
    await stopAll(stack, attachment);
    return (attachment.exitCodeFrom ?? end.name) === end.name ? end.exitCode : (end.exitCodeOfChosen ?? STOPPED);
  } catch (error) {
    if (!signal.aborted) throw error;
    await stack.context.printer.note("Stopping the services. A second Ctrl-C leaves them as they are.");
    await afterInterrupt(stack.context, (context) => stopAll({ ...stack, context }, attachment));
    throw error;
  }
}

/** Resolves with the end that aborts, or with nothing when no service runs any longer. */
async function watch(stack: OpenStack, log: StackLog, { names, finishers, abortsOn, exitCodeFrom }: Attachment) {
  const { node, printer, signal } = stack.context;
  const before = new Map(stack.services.map((service) => [service.name, service]));
  for (const name of finishers) await node.client(JobService).runJob({ name: before.get(name)?.object ?? "" });
  const exitCodes = new Map<string, number>();
  for (let services = stack.services; ; await delay(FOLLOW_INTERVAL_MS, undefined, { signal })) {
    services = await readServices(stack, services);
    // The last lines of a program are in its log before its end is known.
    await log.print(services);
    const ends = services
      .filter(({ name }) => names.includes(name))
      .flatMap((now) => findEnd(before.get(now.name), now) ?? []);
    for (const { name, exitCode } of ends) {
      await printer.note(`${name} exited with code ${exitCode}`);
      exitCodes.set(name, exitCode);
    }
    for (const service of services)
      if (ends.some(({ name }) => name === service.name)) before.set(service.name, service);
    const end = ends.find(({ exitCode }) => abortsOn === "exit" || (abortsOn === "failure" && exitCode !== 0));
    if (end !== undefined) return { ...end, exitCodeOfChosen: exitCodes.get(exitCodeFrom ?? "") };
    if (finishers.every((name) => exitCodes.has(name)) && !runnersOf(services, names).some(isUp)) return undefined;
  }
}

/** Returns the end of a program that has happened between two looks. A release or a move is none. Pure. */
export function findEnd(before: StackService | undefined, { name, program, status }: StackService): End | undefined {
  const [earlierRun, run] = [before?.status?.lastRun, status?.lastRun];
  if (run !== undefined) {
    const isKnown = earlierRun !== undefined && earlierRun.number >= run.number && !isRunActive(earlierRun);
    if (isKnown || isRunActive(run)) return undefined;
    return { name, exitCode: run.state === JobRunState.SUCCEEDED ? 0 : run.exitCode || 1 };
  }
  // The exit of a VM is that of its main program.
  const ended = (program === "" ? (status?.vms ?? []) : []).find(({ id, status: { lastExit } = {} }) => {
    const earlier = before?.status?.vms.find((vm) => vm.id === id)?.status?.lastExit;
    return (
      lastExit !== undefined && lastExit.requested !== true && timestampMs(lastExit.time) !== timestampMs(earlier?.time)
    );
  });
  return ended && { name, exitCode: exitCodeOfVm(ended) };
}

async function stopAll(stack: OpenStack, { names }: Attachment): Promise<void> {
  const runners = runnersOf(await readServices(stack), names);
  await stopRunners(
    stack,
    runners.filter((runner) => runner[0].kind !== "job" || isUp(runner)),
    names,
  );
}
