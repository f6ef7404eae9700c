/** `blixard compose up`: an apply of the Compose files, whose options become a last file or a part of the request. */
import type { JsonObject } from "@bufbuild/protobuf";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { choiceOption, flag, type OptionValues, repeated, anyText, textOption } from "../../command.ts";
import type { Project } from "../../compose/read/load-project.ts";
import { withDependencies } from "../../compose/read/dependencies.ts";
import { readServices } from "../../compose/translate/services.ts";
import { usageError } from "../../usage-error.ts";
import { applyOptions, applyServices, imageOverrides, quietTranslation, readApplyRequest } from "./apply-services.ts";
import { attach } from "./attach.ts";
import { refuseSeveral } from "./change-state.ts";
import { openStackOf } from "./open-stack.ts";
import {
  accepted,
  defineComposeCommand,
  type GlobalOptions,
  noSuchService,
  parseScale,
  refused,
  servicesArgument,
  stopTimeoutOption,
  waitTimeoutOption,
} from "./options.ts";
import { readProject, withOverrides } from "./read-project.ts";
import { refuseLongerTimeout, restartRunners, runnersOf, startRunners, withStoppedServices } from "./runners.ts";
import { createStackLog, lineOptions } from "./stack-log.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";

const upOptions = {
  detach: flag("End when the services are ready, and leave them running.", { short: "d" }),
  wait: flag("The same as --detach, which waits too."),
  waitTimeout: waitTimeoutOption,
  ...applyOptions,
  noBuild: flag("Use the `image` of a service that also has `build`."),
  forceRecreate: flag("Also restart the services that have not changed."),
  alwaysRecreateDeps: flag("Also restart the services that the named ones depend on."),
  noRecreate: flag("Only create or start services. Those that exist keep their settings."),
  scale: repeated("SERVICE=NUMBER", "Run this many replicas, whatever the file says.", parseScale),
  abortOnContainerExit: flag("Stop all services when one exits, and end with its exit code."),
  abortOnContainerFailure: flag("The same, but only for an exit code other than 0."),
  exitCodeFrom: textOption("SERVICE", "Run this service as a job, then stop all, and end with its exit code."),
  attach: repeated("SERVICE", "Print only the output of this service.", anyText),
  noAttach: repeated("SERVICE", "Leave out the output of this service.", anyText),
  attachDependencies: flag("Also print the output of the services that the named ones depend on."),
  ...lineOptions,
  timeout: stopTimeoutOption,
  yes: accepted(flag("The command asks nothing.", { short: "y" })),
  menu: accepted(choiceOption(["false"], "There is no menu.")),
  noStart: refused("an apply proves that the services work, so it starts them", "Run `up -d`, and then `stop`."),
  watch: refused("files are not watched", "Run `up -d` again after a change.", { short: "w" }),
  renewAnonVolumes: refused("data is not replaced without its name", "Run `down -v SERVICE` first.", { short: "V" }),
};

type UpOptions = OptionValues<typeof upOptions> & GlobalOptions;

export const composeUp = defineComposeCommand({
  summary: "Builds, creates and starts the services, and releases those that have changed.",
  description:
    "It is `blixard apply --wait`: if a new version fails, the earlier one returns. Without --detach, it then prints the output of the services, and Ctrl-C stops them.",
  arguments: { service: servicesArgument },
  options: upOptions,
  examples: {
    "Ship a version": "blixard compose up -d --build --wait --remove-orphans",
    "Run the tests of a pipeline": "blixard compose -p ci-42 up --exit-code-from tests",
  },
  async run(context, { service: named }, options) {
    const abortsOn = checkOptions(options);
    const sinceMs = context.io.now();
    const read = await readProject(context, options, named);
    const { project } = read;
    const names =
      named.length === 0 ? project.activeServices : options.noDeps ? named : withDependencies(project, named);
    requireAmong(names, [
      ...options.scale.map(([name]) => name),
      ...options.attach,
      ...(options.exitCodeFrom === undefined ? [] : [options.exitCodeFrom]),
    ]);
    const finishers = abortsOn === undefined ? [] : chooseFinishers(project, names, options.exitCodeFrom);
    const sources = withOverrides(read, overridesOf(project, names, finishers, options));

    await using before = await openStackOf(context, options, sources);
    const existing = runnersOf(before.services, names);
    refuseLongerTimeout(existing, options.timeout);
    const kept = options.noRecreate ? existing.filter(([{ kind }]) => kind !== "job") : [];
    const applied = names.filter((name) => !kept.flat().some((service) => service.name === name));
    const isWhole = named.length === 0 && kept.length === 0;
    const request = await readApplyRequest(context, options, {
      project,
      sources,
      only: isWhole ? undefined : { services: applied },
    });
    refuseOtherKinds(request.services ?? [], finishers, options);
    await startRunners(before, withStoppedServices(kept, names), names, options.waitTimeout);
    await applyServices(context, request, options, options.waitTimeout);

    await using stack = await openStackOf(context, options, sources);
    const direct = named.length === 0 ? names : named;
    const forced = names.filter((name) => (direct.includes(name) ? options.forceRecreate : options.alwaysRecreateDeps));
    const untouched = stack.services
      .filter((service) => forced.includes(service.name) && hasOldProcess(before.services, service))
      .map(({ name }) => name);
    await restartRunners(stack, runnersOf(stack.services, untouched), untouched);
    if (options.detach || options.wait) return 0;
    const shown = options.attach.length > 0 ? options.attach : options.attachDependencies ? names : direct;
    const isChosen = (name: string): boolean => shown.includes(name) && !options.noAttach.includes(name);
    const log = createStackLog(stack, options, { isChosen, follows: true, sinceMs });
    return await attach(stack, log, { names, finishers, abortsOn, exitCodeFrom: options.exitCodeFrom });
  },
});

/** Returns the sort of end that stops all services. @throws BlixardError USAGE */
function checkOptions(options: UpOptions): "exit" | "failure" | undefined {
  const { abortOnContainerExit, abortOnContainerFailure, exitCodeFrom } = options;
  const abortsOn = abortOnContainerFailure
    ? "failure"
    : abortOnContainerExit || exitCodeFrom !== undefined
      ? "exit"
      : undefined;
  const isAttached = abortsOn !== undefined || options.attach.length > 0 || options.attachDependencies;
  const conflicts = {
    "--detach and --wait exclude the options that attach or abort": (options.detach || options.wait) && isAttached,
    "--abort-on-container-exit and --abort-on-container-failure exclude each other":
      abortOnContainerExit && abortOnContainerFailure,
    "--build and --no-build exclude each other": options.build && options.noBuild,
    "--no-recreate excludes the options that recreate":
      options.noRecreate && (options.forceRecreate || options.alwaysRecreateDeps),
  };
  for (const [message, isGiven] of Object.entries(conflicts))
    if (isGiven) usageError(message, "Leave one of them out.");
  return abortsOn;
}

function requireAmong(names: readonly string[], mentioned: readonly string[]): void {
  const other = mentioned.find((name) => !names.includes(name));
  if (other !== undefined) throw noSuchService(other, names);
}

/**
 * A group would start a test again that has ended, and the apply would go back for one that has failed. So the services
 * whose end the command waits for become jobs. Without a name, these are the ones that use others, and that nothing uses.
 */
function chooseFinishers(project: Project, names: readonly string[], chosen: string | undefined): readonly string[] {
  const services = readServices(quietTranslation(project)).filter(({ name }) => names.includes(name));
  const needed = new Set(services.flatMap(({ dependencies }) => dependencies.map(({ name }) => name)));
  if (chosen !== undefined && needed.has(chosen))
    usageError(
      `other services wait for "${chosen}", so its end cannot stop them`,
      `Use \`blixard compose run ${chosen}\`.`,
    );
  if (chosen !== undefined) return [chosen];
  const mayEnd = services.filter(
    ({ name, role, lifetime }) => !needed.has(name) && role !== "triggered" && lifetime !== "lasts",
  );
  return mayEnd
    .filter(
      ({ role, lifetime, dependencies }) =>
        role === "task" || lifetime === "may end" || dependencies.length > 0 || services.length === 1,
    )
    .map(({ name }) => name);
}

function overridesOf(project: Project, names: readonly string[], finishers: readonly string[], options: UpOptions) {
  const overrides = new Map<string, JsonObject>(imageOverrides(project, names, options));
  const add = (name: string, keys: JsonObject) => overrides.set(name, { ...overrides.get(name), ...keys });
  for (const [name, replicas] of options.scale) add(name, { deploy: { replicas } });
  for (const name of finishers) add(name, { "x-blixard": { job: true, on_demand: true } });
  return overrides;
}

/** The translation has decided what runs each service. @throws BlixardError USAGE */
function refuseOtherKinds(services: readonly StackService[], finishers: readonly string[], { scale }: UpOptions): void {
  for (const service of services) {
    const { name, kind, program } = service;
    if (kind !== "group" && scale.some(([scaled, count]) => scaled === name && count > 1)) refuseSeveral(service);
    if (!finishers.includes(name) || (kind === "job" && program === "")) continue;
    usageError(
      `"${name}" shares data or a network with another service, so it runs in the VM of that one, and has no exit code of its own`,
      `Run \`blixard compose up -d\` for the others, and then \`blixard compose run ${name}\`.`,
    );
  }
}

/** The apply has not restarted it. */
function hasOldProcess(before: readonly StackService[], { name, kind, program, status }: StackService): boolean {
  const earlier = before.find((service) => service.name === name)?.status?.vms ?? [];
  return (
    kind !== "job" &&
    (status?.vms ?? []).some(({ id, status: now }) => {
      const then = earlier.find((vm) => vm.id === id)?.status;
      const isRenewed =
        then?.observedRestartGeneration !== now?.observedRestartGeneration &&
        now?.programRestart?.programs.includes(program || MAIN_PROGRAM) === true;
      return now?.startTime !== undefined && now.startTime.seconds === then?.startTime?.seconds && !isRenewed;
    })
  );
}
