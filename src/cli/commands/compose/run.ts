/**
 * `blixard compose run`:
 *
 *   apply what the service needs ─► a VM of its own, with the service's settings ─► the command ─► delete the VM
 *                                   If another VM has the service's volumes or network, it runs in that one's guest.
 */
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { splitShellWords } from "#base/shell-words.ts";
import { anyText, flag, option, type OptionValues, repeated, textOption } from "../../command.ts";
import { withDependencies } from "../../compose/read/dependencies.ts";
import type { Project, ProjectRequest } from "../../compose/read/load-project.ts";
import { itemsOf, textOf, valueAt } from "../../compose/read/value.ts";
import { readPorts } from "../../compose/translate/ports.ts";
import { readServices } from "../../compose/translate/services.ts";
import type { CommandContext } from "../../context.ts";
import { vmDraftOf } from "../../file/file-format.ts";
import { usageError } from "../../usage-error.ts";
import { labelOption } from "../../values.ts";
import { readEnvFiles } from "../../vm/env-file.ts";
import { readMount } from "../../vm/read-mount.ts";
import type { VmDraft } from "../../vm/vm-draft.ts";
import { portsOf } from "../../vm/vm-options.ts";
import { planFiles } from "../apply/apply.ts";
import type { FileRequest } from "../apply/send-files.ts";
import {
  applyOptions,
  applyServices,
  imageOverrides,
  quietTranslation,
  readApplyRequest,
  withProgressOnStderr,
} from "./apply-services.ts";
import { commandOptions, type GuestPlace, guestWords, runInGuest } from "./guest-command.ts";
import { innerDraftOf, withImageEntrypoint, withOneOff } from "./one-off.ts";
import { type OpenStack, openStackOf } from "./open-stack.ts";
import { accepted, defineComposeCommand, type GlobalOptions, refused, serviceArgument } from "./options.ts";
import { readProject, withOverrides } from "./read-project.ts";
import { requireRunning } from "./replicas.ts";
import { isUp, type Runner, runnersOf, startRunners, withStoppedServices } from "./runners.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";

const runOptions = {
  rm: flag("Delete the VM afterwards. That also happens without this option."),
  entrypoint: {
    ...option("LINE", "Replaces the entrypoint and the command. It may be empty.", parseEntrypoint),
    mayBeEmpty: true,
  },
  ...commandOptions,
  envFromFile: repeated("FILE", "Set the variables of this file.", anyText, { complete: "file" }),
  name: textOption("NAME", "Name of the VM (default: that of the service, with a random end)."),
  label: labelOption("Label of the VM."),
  publish: repeated("HOST:GUEST", "Publish a port of the VM.", portsOf, { short: "p" }),
  servicePorts: flag("Publish the ports of the service, which must be free.", { short: "P" }),
  useAliases: flag("Give the VM the service's names in the network, which must be free."),
  volume: repeated("SOURCE:PATH:ro", "Send a file or a folder of this machine into the VM.", requireReadOnly, {
    short: "v",
  }),
  ...applyOptions,
  noRecreate: flag("Only create or start what the service depends on. What exists keeps its settings."),
  quiet: accepted(flag("Progress goes to stderr.", { short: "q" })),
  capAdd: accepted(repeated("CAPABILITY", "Root has all rights in a VM.", anyText)),
  capDrop: refused("root has all rights in a VM", "Use --user.", { placeholder: "CAPABILITY" }),
};

type RunOptions = OptionValues<typeof runOptions> & GlobalOptions;

/** With the name of a group or a job in front, it fits into that of a VM. */
const NAME_END_BYTES = 3;

export const composeRun = defineComposeCommand({
  summary: "Runs a command once, with the settings and the volumes of a service.",
  description:
    "It first brings up what the service depends on. The command gets a VM of its own. While the service has a volume, the command runs as a further program in the VM that has it, with a root of its own. The exit code is the command's.",
  arguments: {
    service: serviceArgument,
    command: {
      description: "The command and its arguments (default: those of the service).",
      optional: true,
      variadic: true,
      forGuest: true,
    },
  },
  options: runOptions,
  examples: {
    "Open a shell beside production": "blixard compose run --rm web sh",
    "Migrate with the new image before a release": "blixard compose run --rm --no-deps web bin/migrate",
  },
  hasOptionsFirst: true,
  async run(context, { service: name, command }, options) {
    if (options.servicePorts && options.publish.length > 0)
      usageError("--service-ports and --publish exclude each other", "Leave one of them out.");
    const read = await readProject(context, options, [name]);
    const { project } = read;
    const needed = options.noDeps ? [] : [...withDependencies(project, [name])].filter((each) => each !== name);
    const sources = withOverrides(read, imageOverrides(project, [name, ...needed], options));
    const services = options.noRecreate ? await startExisting(context, options, sources, needed) : needed;
    const asked = await readApplyRequest(context, options, { project, sources, only: { services, prepared: [name] } });
    const applied = await applyServices(context, asked, options);

    await using stack = await openStackOf(context, options, sources);
    const { service, draft } = settingsOf(applied, name);
    const withFiles = { ...options, env: [...variablesOfFiles(context, options), ...options.env] };
    async function runAt(place: GuestPlace): Promise<number> {
      const words = await wordsOf(stack.context, place, project, name, guestWords(command), options.entrypoint);
      return runInGuest(stack.context, place, words, withFiles);
    }
    const [runner] = runnersOf(stack.services, [name]);
    const present = runner?.find((each) => each.name === name);
    const vmName = options.name ?? `${service.object}-run-${context.io.randomHex(NAME_END_BYTES)}`;
    const needsNoOther = service.program === "" && (draft.volumes ?? []).length === 0;
    if (present === undefined || present.kind === "job" || needsNoOther) {
      const oneOff = { name: vmName, ...draftsOf(draft, project, service, options) };
      return await withOneOff(stack, oneOff, (vm) => runAt({ vm, program: service.program }));
    }
    const outer = findOuterVm(runner ?? [present], present, options);
    if (outer.acceptsPrograms) {
      const inner = innerDraftOf(draft, service.program, outer.name);
      const oneOff = { name: vmName, ...draftsOf(inner, project, { ...service, program: "" }, options) };
      return await withOneOff(stack, oneOff, (vm) => runAt({ vm, program: "" }));
    }
    const whole = await readApplyRequest(context, options, { project, sources, only: { services: [name] } });
    return await runAt(await placeBeside(stack, present, whole, options));
  },
});

function parseEntrypoint(text: string): readonly string[] {
  return splitShellWords(text) ?? usageError("a quote is not closed", "Close it.");
}

/** A script that mounts a folder for its results would find nothing in it afterwards. */
function requireReadOnly(text: string): string {
  if (/^[./~].*:ro$/.test(text)) return text;
  return usageError(
    "a VM cannot write to a folder of this machine, or get a further volume",
    "Add :ro to send a file or a folder. For results, print them, or use a volume of the service and `cp`.",
  );
}

/** Starts those of the services that exist, and returns the others. */
async function startExisting(
  context: CommandContext,
  options: RunOptions,
  sources: ProjectRequest,
  names: readonly string[],
) {
  await using stack = await openStackOf(context, options, sources);
  const existing = runnersOf(stack.services, names);
  const stopped = withStoppedServices(existing, names).filter(([{ kind }]) => kind !== "job");
  await startRunners(stack, stopped, names);
  return names.filter((name) => !existing.flat().some((service) => service.name === name));
}

function settingsOf({ services = [], preparedTables = [] }: FileRequest, name: string) {
  const service = services.find((each) => each.name === name);
  const table = preparedTables.find(({ declaration }) => declaration.name === service?.object);
  if (service !== undefined && table !== undefined) return { service, draft: vmDraftOf(table.values) };
  return usageError(`service "${name}" shares a VM, in which its count of 0 leaves it no place`, "Remove its count.");
}

function variablesOfFiles({ io }: CommandContext, { envFromFile }: RunOptions): readonly string[] {
  const variables = readEnvFiles(envFromFile, { directory: ".", environment: io.environment, warn: () => undefined });
  return Object.entries(variables).map(([name, value]) => `${name}=${value}`);
}

/** As in Compose, the VM has the ports and the names of its service only on request. */
function draftsOf(
  { aliases, network, ...others }: VmDraft,
  project: Project,
  { name, program }: StackService,
  options: RunOptions,
) {
  const translation = quietTranslation(project);
  const own = options.servicePorts ? readServices(translation).filter((each) => each.name === name) : [];
  const ports = [...own.flatMap((each) => readPorts(translation, each)), ...options.publish.flat()];
  const files = options.volume.map((text) => readMount(program === "" ? text : text.replace(":/", `:${program}:/`)));
  return {
    service: { ...others, ...(options.useAliases && { aliases }), network: { ...network, ports, address: undefined } },
    // The guest creates the working directory of its main program.
    options: { labels: options.label, files, workingDir: program === "" ? options.workdir : undefined },
  };
}

/** Compose's rules: an entrypoint removes the image's command, and one on the command line also that of the service. */
async function wordsOf(
  context: CommandContext,
  place: GuestPlace,
  project: Project,
  name: string,
  command: readonly string[],
  entrypoint: readonly string[] | undefined,
): Promise<readonly string[]> {
  const service = project.allServices.get(name);
  const wordsAt = (key: string) => itemsOf(service, key).map((word) => textOf(word));
  const rest = command.length > 0 || entrypoint !== undefined ? command : wordsAt("command");
  const first = entrypoint ?? (valueAt(service, "entrypoint")?.items && wordsAt("entrypoint"));
  if (first === undefined) return withImageEntrypoint(context, place, rest);
  const words = [...first.filter((word, index) => word !== "" || index > 0), ...rest];
  return words.length > 0 ? words : usageError("there is no command to run", "Write it after the name of the service.");
}

function textsOf({ name, kind, object }: StackService) {
  return {
    reason: `${kind} ${object} has the data or the network of service "${name}", so the command would run there`,
    free: "`blixard compose down` frees the volumes, and keeps their data",
  };
}

/** A volume belongs to one VM. @throws BlixardError USAGE, VM_STATE_CONFLICT unless the command can run in that one */
function findOuterVm(runner: Runner, service: StackService, { publish, servicePorts, useAliases }: RunOptions): Vm {
  const { reason, free } = textsOf(service);
  if (publish.length > 0 || servicePorts || useAliases)
    usageError(`${reason}, and cannot have ports or names of its own`, `Leave these options out. ${free}.`);
  // The program of the service itself may be stopped.
  const running = runner.find((each) => isUp([each]));
  const vm = running && requireRunning(running)[0].vm;
  if (vm !== undefined) return vm;
  throw new BlixardError("VM_STATE_CONFLICT", `${reason}, but it is stopped`, {
    hint: `Start it with \`blixard compose start ${service.name}\`. ${free}.`,
  });
}

/** A guest that 0.2.0 has booted takes no further program. @throws BlixardError USAGE, VM_STATE_CONFLICT */
async function placeBeside(
  { context }: OpenStack,
  service: StackService,
  request: FileRequest,
  options: RunOptions,
): Promise<GuestPlace> {
  const { name, kind, object, program } = service;
  const { reason, free } = textsOf(service);
  if (options.volume.length + Object.keys(options.label).length > 0 || options.name !== undefined)
    usageError(`${reason}, and cannot have mounts, labels or names of its own`, `Leave these options out. ${free}.`);
  const { plan } = await planFiles(withProgressOnStderr(context), request);
  if (plan.changes.some((change) => change.kind === kind && change.name === object))
    throw new BlixardError("VM_STATE_CONFLICT", `${reason}, but its image or its settings differ from the files`, {
      hint: `Release it first with \`blixard compose up -d ${name}\`. ${free}.`,
    });
  const [replica] = requireRunning(service);
  await context.printer.warn(
    `the command runs beside the program of "${name}", which has its volumes. That program sees all files that it writes.`,
  );
  return { vm: replica.name, program };
}
