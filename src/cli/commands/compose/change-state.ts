/** `blixard compose stop`, `kill`, `start`, `restart` and `scale` */
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { flag, option } from "../../command.ts";
import { withDependencies, withRestartingDependents } from "../../compose/read/dependencies.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../usage-error.ts";
import { followRelease } from "../group/follow-release.ts";
import { chosenNames, type OpenStack, openStackWithFiles } from "./open-stack.ts";
import {
  accepted,
  defineComposeCommand,
  type GlobalOptions,
  parseScale,
  refused,
  servicesArgument,
  stopTimeoutOption,
  waitTimeoutOption,
} from "./options.ts";
import {
  isUp,
  refuseLongerTimeout,
  refuseNeighbours,
  restartRunners,
  type Runner,
  runnersOf,
  startRunners,
  stopRunners,
} from "./runners.ts";

export const composeStop = defineComposeCommand({
  summary: "Stops services, and keeps their settings, counts and data.",
  description: "The other services of a shared VM run on. The run of a job is cancelled, but its schedule goes on.",
  arguments: { service: servicesArgument },
  options: { timeout: stopTimeoutOption },
  examples: { "Stop the worker for a while": "blixard compose stop worker" },
  run: (context, { service }, options) => stop(context, service, options, options.timeout),
});

export const composeKill = defineComposeCommand({
  summary: "Stops services without waiting for their programs.",
  description:
    "It is `stop -t 0`. The members of a group still finish their requests, and a service that shares a VM still gets its stop signal.",
  arguments: { service: servicesArgument },
  options: {
    signal: accepted(option("SIGNAL", "Only SIGKILL.", requireKill, { short: "s" })),
    removeOrphans: refused("nothing is removed", "Use `blixard compose down --remove-orphans`."),
  },
  examples: { "Stop a database that hangs": "blixard compose kill db" },
  run: (context, { service }, options) => stop(context, service, options, 0),
});

function requireKill(text: string): void {
  if (!/^(?:9|(?:SIG)?KILL)$/i.test(text))
    usageError("only SIGKILL can be sent", "For another signal, use `blixard compose exec SERVICE kill -HUP 1`.");
}

async function stop(context: CommandContext, named: readonly string[], options: GlobalOptions, timeoutMs?: number) {
  await using stack = await openStackWithFiles(context, options, named);
  const names = chosenNames(stack, named);
  const runners = runnersOf(stack.services, names).filter((runner) => runner[0].kind !== "job" || isUp(runner));
  refuseNeighbours(
    runners.filter(([{ kind }]) => kind !== "vm"),
    names,
    "stop",
  );
  refuseLongerTimeout(runners, timeoutMs);
  await stopRunners(stack, runners, names, timeoutMs === 0);
}

export const composeStart = defineComposeCommand({
  summary: "Starts services that are stopped, with those that they depend on.",
  description: "A group gets its earlier count. The command waits until all serve. A job runs only if you name it.",
  arguments: { service: servicesArgument },
  options: { wait: accepted(flag("The command always waits.")), waitTimeout: waitTimeoutOption },
  examples: { "Start all again": "blixard compose start" },
  async run(context, { service: named }, options) {
    await using stack = await openStackWithFiles(context, options, named);
    const names = chosenNames(stack, named);
    const needed = stack.project === undefined ? names : [...names, ...withDependencies(stack.project, names)];
    requireExisting(stack, named);
    const runners = withoutUnnamedJobs(runnersOf(stack.services, needed), named);
    await startRunners(stack, runners, needed, options.waitTimeout);
  },
});

export const composeRestart = defineComposeCommand({
  summary: "Restarts services.",
  description:
    "A group replaces one member after the other. In a shared VM, only the service's program restarts. Changes of the files need `up`. A job runs only if you name it.",
  arguments: { service: servicesArgument },
  options: {
    timeout: stopTimeoutOption,
    noDeps: flag("Leave the services alone that have `restart: true` in their `depends_on`."),
  },
  examples: { "Restart the web server without a failed request": "blixard compose restart web" },
  async run(context, { service: named }, options) {
    await using stack = await openStackWithFiles(context, options, named);
    const others = options.noDeps ? [] : [...(stack.project?.allServices ?? [])];
    const names = withRestartingDependents(others, chosenNames(stack, named));
    requireExisting(stack, named);
    const runners = withoutUnnamedJobs(runnersOf(stack.services, names), named);
    refuseNeighbours(
      runners.filter(([{ kind }]) => kind === "job"),
      names,
      "restart",
    );
    refuseLongerTimeout(runners, options.timeout);
    await restartRunners(stack, runners, names);
  },
});

export const composeScale = defineComposeCommand({
  summary: "Changes the number of replicas of services.",
  description: "The command waits until they serve. A service with a volume has at most one.",
  arguments: { counts: { description: "SERVICE=NUMBER, for each service.", variadic: true } },
  options: { noDeps: accepted(flag("Only the named services change anyway.")) },
  examples: { "Run three web servers": "blixard compose scale web=3" },
  async run(given, { counts: texts }, options) {
    const counts = new Map(texts.map(parseScale));
    const names = [...counts.keys()];
    await using stack = await openStackWithFiles(given, options, names);
    const { context } = stack;
    requireExisting(stack, names);
    const countOf = (runner: Runner): number => Math.max(...runner.map(({ name }) => counts.get(name) ?? 0));
    const runners = runnersOf(stack.services, names);
    const { groups = [], others = [] } = Object.groupBy(runners, ([{ kind }]) =>
      kind === "group" ? "groups" : "others",
    );
    for (const runner of others) if (countOf(runner) > 1) refuseSeveral(runner[0]);
    for (const runner of groups) {
      if (runner.every(({ name }) => counts.get(name) === countOf(runner))) continue;
      const all = runner.map(({ name }) => name);
      usageError(
        `${all.join(" and ")} run in the same VMs, so they have one count`,
        "Give all of them the same number.",
      );
    }
    const { stopping = [], starting = [] } = Object.groupBy(names, (name) =>
      counts.get(name) === 0 ? "stopping" : "starting",
    );
    const othersWith = (chosen: readonly string[]) => runnersOf(others.flat(), chosen);
    refuseNeighbours(
      othersWith(stopping).filter(([{ kind }]) => kind === "job"),
      stopping,
      "stop",
    );
    await stopRunners(stack, othersWith(stopping), stopping);
    await startRunners(stack, othersWith(starting), starting);
    const client = context.node.client(GroupService);
    const scaled = await Array.fromAsync(groups, (each) =>
      client.scaleGroup({ name: each[0].object, count: countOf(each) }),
    );
    for (const group of scaled) await followRelease(context, group, {});
    await context.printer.note(...Array.from(counts, ([name, count]) => `Service ${name} is scaled to ${count}.`));
  },
});

/** @throws BlixardError USAGE */
export function refuseSeveral({ name, kind }: { readonly name: string; readonly kind: string }): never {
  return usageError(
    `service "${name}" can run only once, because it is a ${kind === "vm" ? "single VM" : kind}`,
    "Only a service that keeps running, has no volume, and is not tied to the address of one machine can have more.",
  );
}

/** A migration that has completed need not run again, and a scheduled job must not run out of turn. */
function withoutUnnamedJobs(runners: readonly Runner[], named: readonly string[]): readonly Runner[] {
  return runners.filter(([{ kind, name }]) => kind !== "job" || named.includes(name));
}

/** @throws BlixardError OBJECT_NOT_FOUND unless the named services exist, or without names any */
function requireExisting(stack: OpenStack, named: readonly string[]): void {
  const absent = named.find((name) => runnersOf(stack.services, [name]).length === 0);
  if (absent === undefined && runnersOf(stack.services, chosenNames(stack, named)).length > 0) return;
  const what = absent === undefined ? `stack ${stack.name} has no services` : `service "${absent}" does not exist`;
  throw new BlixardError("OBJECT_NOT_FOUND", `${what} in the cluster`, { hint: "Run `blixard compose up -d` first." });
}
