/**
 * Finds the stack that a command means, as Compose finds its project:
 *
 *   -p, without -f or COMPOSE_FILE ─► the stack with that name, whatever the files of this folder say
 *   files                          ─► the stack that an apply of them would change
 *   no files                       ─► the stack that COMPOSE_PROJECT_NAME names
 */
import { readFileSync, statSync } from "node:fs";
import { hostname } from "node:os";
import { basename, resolve } from "node:path";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Stack, StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError, isPassing, unlessThrown } from "#base/errors.ts";
import { MAXIMUM_CONFIG_BYTES } from "#config/text-files.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { NEVER_INTERRUPTED } from "../../client/node-connection.ts";
import type { Project, ProjectRequest } from "../../compose/read/load-project.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../usage-error.ts";
import { guessName } from "./guess-name.ts";
import { type LocatedFiles, locateFiles } from "./locate-files.ts";
import { type GlobalOptions, noSuchService } from "./options.ts";

export interface OpenStack extends AsyncDisposable {
  /** Its calls go to the stack's project. */
  readonly context: CommandContext;
  readonly name: string;
  /** Undefined: the cluster does not have the stack. */
  readonly id: string | undefined;
  readonly services: readonly StackService[];
  /** Undefined: the files were not read. */
  readonly project: Project | undefined;
}

/**
 * For commands that need only what the cluster knows. They rarely have to parse the files.
 * @param names the files or the stack must have these services
 * @throws as `openStackWithFiles`
 */
export async function openStack(
  context: CommandContext,
  options: GlobalOptions,
  names: readonly string[],
): Promise<OpenStack> {
  const located = locateFiles(options, context.io.environment);
  const guessed = isNamedOnly(context, options, located) ? undefined : guessNameOf(located);
  if (guessed === undefined) return openLocated(context, options, names, located);
  const name =
    options.projectName || located.variables["COMPOSE_PROJECT_NAME"] || guessed || basename(located.directory);
  const stack = await readStack(context, name);
  const [host, path] = [hostname(), resolve(located.file[0] ?? "")];
  const isFromHere = stack?.origins.some((origin) => origin.host === host && origin.path === path) === true;
  if (
    stack === undefined ||
    !isFromHere ||
    !names.every((each) => stack.services.some((service) => service.name === each))
  )
    return openLocated(context, options, names, located);
  return opened(context, { name: stack.name, stack, project: "" });
}

/**
 * For commands that need the profiles and the dependencies of the files, if there are any.
 * @throws BlixardError USAGE, CONFIG_UNREADABLE, STACK_CONFLICT, SERVICE_NOT_FOUND; ConfigError
 */
export function openStackWithFiles(
  context: CommandContext,
  options: GlobalOptions,
  names: readonly string[],
): Promise<OpenStack> {
  return openLocated(context, options, names, locateFiles(options, context.io.environment));
}

async function openLocated(
  context: CommandContext,
  options: GlobalOptions,
  names: readonly string[],
  located: LocatedFiles,
) {
  const stack = isNamedOnly(context, options, located)
    ? await openByName(context, options, located)
    : await openStackOf(
        context,
        options,
        (await (await import("./read-project.ts")).readProject(context, options)).request,
      );
  const known = [...stack.services.map(({ name }) => name), ...(stack.project?.allServices.keys() ?? [])];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown === undefined) return stack;
  await stack[Symbol.asyncDispose]();
  throw noSuchService(unknown, known);
}

export async function openStackOf(
  context: CommandContext,
  options: GlobalOptions,
  request: ProjectRequest,
): Promise<OpenStack> {
  const { findStack } = await import("../../compose/find-stack.ts");
  const found = await findStack(context, request, options.project, { withoutStatus: false });
  return opened(context, { ...found, project: options.project === undefined ? found.project : "" }, found.loaded);
}

function isNamedOnly({ io }: CommandContext, { projectName, file }: GlobalOptions, located: LocatedFiles): boolean {
  const namesFiles = file.length > 0 || io.environment["COMPOSE_FILE"] !== undefined;
  return !namesFiles && (projectName !== undefined || located.file.length === 0);
}

async function openByName(context: CommandContext, options: GlobalOptions, located: LocatedFiles): Promise<OpenStack> {
  const name =
    options.projectName ||
    located.variables["COMPOSE_PROJECT_NAME"] ||
    usageError(
      "there is no compose.yaml in this folder or above it",
      "Give a file with -f, or the name of a stack with -p.",
    );
  // `up` has put the stack into the project that the files name.
  const mayNameProject = options.project === undefined && located.file.length > 0 && guessNameOf(located) === undefined;
  const project = mayNameProject ? await (await import("./read-project.ts")).readHomeProject(context, options) : "";
  return opened(context, { name, stack: await readStack(context, name, project), project });
}

/** A pipe can be read only once, so it is left to the parser. */
function guessNameOf({ file }: LocatedFiles): string | undefined {
  const texts = file.map((path) =>
    unlessThrown(() => {
      const facts = statSync(path);
      return facts.isFile() && facts.size <= MAXIMUM_CONFIG_BYTES ? readFileSync(path, "utf8") : undefined;
    }),
  );
  return texts.length > 0 && texts.every((text) => text !== undefined) ? guessName(texts) : undefined;
}

async function readStack({ node }: CommandContext, name: string, project = ""): Promise<Stack | undefined> {
  return (await node.client(ApplyService).listStacks({ name, project })).stacks.find(({ isCompose }) => isCompose);
}

/** @param found its project is empty if it is that of the command */
function opened(
  context: CommandContext,
  found: { readonly name: string; readonly stack: Stack | undefined; readonly project: string },
  project?: Project,
): OpenStack {
  const node = found.project === "" ? undefined : context.node.inProject(found.project);
  return {
    context: node === undefined ? context : { ...context, node },
    ...{ name: found.name, id: found.stack?.id, services: found.stack?.services ?? [], project },
    [Symbol.asyncDispose]: async () => node?.[Symbol.asyncDispose](),
  };
}

/**
 * Returns the services as they are now.
 * @param meanwhile is returned while no server answers. The caller's other requests give up in the end
 */
export async function readServices(
  stack: OpenStack,
  meanwhile?: readonly StackService[],
): Promise<readonly StackService[]> {
  try {
    return (await readStack(stack.context, stack.id ?? stack.name))?.services ?? [];
  } catch (error) {
    if (meanwhile === undefined || stack.context.signal.aborted || !isPassing(fromRpcError(error))) throw error;
    return meanwhile;
  }
}

/** Without names, a command means the services of the chosen profiles. */
export function chosenNames({ project, services }: OpenStack, named: readonly string[]): readonly string[] {
  return named.length > 0 ? named : (project?.activeServices ?? services.map(({ name }) => name));
}

/** @throws BlixardError VM_STATE_CONFLICT if only the files have it */
export function findService({ services }: OpenStack, name: string): StackService {
  const service = services.find((each) => each.name === name);
  if (service !== undefined) return service;
  throw new BlixardError("VM_STATE_CONFLICT", `service "${name}" is not running`, {
    hint: "`blixard compose up -d` starts it.",
  });
}

/** Does work that must also be done after Ctrl-C. A second Ctrl-C ends the process. */
export async function afterInterrupt<T>(
  context: CommandContext,
  work: (context: CommandContext) => Promise<T>,
): Promise<T> {
  if (!context.signal.aborted) return work(context);
  await using node = context.node.inProject(context.node.address?.project ?? "", {
    interrupted: () => NEVER_INTERRUPTED,
  });
  return await work({ ...context, node, signal: NEVER_INTERRUPTED });
}
