/** `blixard compose down` and `rm`: an apply that deletes services of a stack, and needs no declarations. */
import { create } from "@bufbuild/protobuf";
import { ApplyHeaderSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { choiceOption, flag } from "../../command.ts";
import { withDependencies } from "../../compose/read/dependencies.ts";
import { usageError } from "../../usage-error.ts";
import { pruneAll } from "../apply/apply.ts";
import { withProgressOnStderr } from "./apply-services.ts";
import { removeOneOffs } from "./one-off.ts";
import { chosenNames, type OpenStack, openStackWithFiles } from "./open-stack.ts";
import { accepted, defineComposeCommand, isTrue, refused, servicesArgument, stopTimeoutOption } from "./options.ts";
import { isUp, refuseLongerTimeout, refuseNeighbours, runnersOf } from "./runners.ts";

export const composeDown = defineComposeCommand({
  summary: "Deletes services with their ports, routes and network. Their data stays.",
  description:
    "The next `up` finds the volumes, images, secrets, certificates and backup policies. A service that you name takes those with it that depend on it.",
  arguments: { service: servicesArgument },
  options: {
    volumes: flag("Also delete all that would stay. The data goes to the trash, which keeps it for a day.", {
      short: "v",
    }),
    removeOrphans: flag("Also delete the services that the files no longer have."),
    rmi: accepted(choiceOption(["local", "all"], "The images of the cluster go with --volumes.")),
    timeout: stopTimeoutOption,
  },
  examples: {
    "Take the stack down, and keep its data": "blixard compose down",
    "Remove a review stack without its file": "blixard compose -p review-42 down -v",
  },
  async run(context, { service: named }, options) {
    if (options.rmi !== undefined && !options.volumes)
      usageError(
        "--rmi needs --volumes, because images stay with the data",
        "Afterwards, `blixard image delete` deletes one.",
      );
    await using stack = await openStackWithFiles(context, options, named);
    const { project, services } = stack;
    const orphans = services.filter(({ name }) => project?.allServices.has(name) === false).map(({ name }) => name);
    const removesOrphans =
      options.removeOrphans || isTrue((project?.variables ?? context.io.environment)["COMPOSE_REMOVE_ORPHANS"]);
    const dependents = services
      .map(({ name }) => name)
      .filter(
        (name) => project !== undefined && [...withDependencies(project, [name])].some((each) => named.includes(each)),
      );
    const names = [...new Set([...chosenNames(stack, named), ...dependents, ...(removesOrphans ? orphans : [])])];
    const runners = runnersOf(services, names);
    refuseNeighbours(runners, names, "down");
    refuseLongerTimeout(runners, options.timeout);
    await remove(stack, names, options.volumes);
    const staying = runnersOf(
      services,
      orphans.filter((name) => !names.includes(name)),
    ).map(([{ name }]) => name);
    if (staying.length > 0 && named.length === 0)
      await context.printer.warn(
        `the files no longer have ${staying.join(", ")}. To delete such services, add --remove-orphans.`,
      );
  },
});

export const composeRm = defineComposeCommand({
  summary: "Deletes services that are stopped. Their data stays.",
  arguments: { service: servicesArgument },
  options: {
    stop: flag("Also delete services that run.", { short: "s" }),
    force: accepted(flag("The command never asks, because no data is lost.", { short: "f" })),
    volumes: refused(
      "anonymous volumes are not deleted by themselves",
      "Use `down -v`, which deletes all volumes of a service.",
      { short: "v" },
    ),
  },
  examples: { "Delete what has ended": "blixard compose rm -f" },
  async run(context, { service: named }, options) {
    await using stack = await openStackWithFiles(context, options, named);
    const chosen = chosenNames(stack, named);
    // A job that waits for its schedule has not ended.
    const runners = runnersOf(stack.services, chosen).filter(
      (each) => options.stop || (!isUp(each) && (each[0].kind !== "job" || named.length > 0)),
    );
    refuseNeighbours(runners, chosen, "rm");
    if (runners.length === 0) return context.printer.note("No service is stopped.");
    await remove(
      stack,
      runners.flat().map(({ name }) => name),
      false,
    );
  },
});

async function remove(stack: OpenStack, names: readonly string[], withData: boolean): Promise<void> {
  const { context, id, name, services } = stack;
  const hasSomething = ({ kind, volumes }: StackService): boolean => kind !== "" || (withData && volumes.length > 0);
  const { chosen = [], others = [] } = Object.groupBy(services, (each) =>
    names.includes(each.name) ? "chosen" : "others",
  );
  // Without a list, the apply also deletes what belongs to no single service, such as the network.
  const isWhole = !others.some(hasSomething);
  if (id === undefined || (!isWhole && chosen.length === 0))
    return context.printer.warn(`stack ${name} has nothing to delete`);
  if (isWhole) await removeOneOffs(stack);
  const header = create(ApplyHeaderSchema, {
    ...{ name, stackId: id, prune: true, keepData: !withData, deleteDisks: withData },
    services: isWhole ? [] : chosen.map((service) => service.name),
  });
  await pruneAll(withProgressOnStderr(context), {
    path: `stack ${name}`,
    isFolder: false,
    files: [],
    tables: [],
    header,
  });
}
