/** Makes the request of an apply from Compose files: find their stack ─► translate ─► leave out what is not meant. */
import type { ApplyProblem } from "#gen/api/blixard/v1/apply_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { describe, listFirst } from "#model/names.ts";
import { comparableName } from "#model/stack.ts";
import { listImages } from "../client/list-images.ts";
import type { CommandContext } from "../context.ts";
import { shortHash } from "../file/file-place.ts";
import { moveToProject } from "../file/move-to-project.ts";
import type { LoadedFiles, Table } from "../file/read-file.ts";
import { printable } from "../output/text.ts";
import { usageError } from "../usage-error.ts";
import { type Conversion, convertCompose } from "./convert.ts";
import { askForStack, findStack, type StackOfFiles } from "./find-stack.ts";
import { type ComposeChoice, readComposeFiles, readFilesLine } from "./read-files.ts";
import type { ProjectRequest } from "./read/load-project.ts";
import { selectServices, type ServiceSelection } from "./select-services.ts";
import { refuseMovedFolder, stackNotes } from "./stack-notes.ts";
import { listStoredVolumes } from "./stored-volumes.ts";
import type { TranslationOptions } from "./translate/translation.ts";

export interface LoadChoice extends ComposeChoice {
  readonly prune: boolean;
  /** Default: the services of the chosen profiles. */
  readonly only?: ServiceSelection | undefined;
  /** Also show the notes that an earlier apply has shown. */
  readonly repeatsNotes?: boolean | undefined;
}

const NO_LAN =
  "unlike in Compose, the services cannot reach private addresses outside the cluster, because you lack the right private-ranges";
const NAMED_SERVICES = 20;
/** A header can have this many. Further notes are repeated. */
const MAXIMUM_SHOWN_NOTES = 1000;

/**
 * Prints the notes.
 * @param validate returns what the cluster has against some of the tables
 * @throws BlixardError USAGE, CONFIG_UNREADABLE, STACK_CONFLICT; ConfigError
 */
export async function loadCompose(
  context: CommandContext,
  choice: LoadChoice,
  validate: (tables: readonly Table[]) => Promise<readonly ApplyProblem[]>,
): Promise<LoadedFiles> {
  const given = await readComposeFiles(context, choice);
  const found = await findStack(context, given, choice.project, { withoutStatus: true });
  await refuseMovedFolder(found);
  const selection = withNeighbours(choice.only ?? { services: found.loaded.activeServices }, found);
  const request = requestFor(given, found, selection);
  const { path } = request.files[0];
  function convert(options: TranslationOptions) {
    const conversion = convertCompose(request, options);
    if (conversion.file.variantProjects.length > 0)
      usageError("`in` and `only_in` are for TOML files", "Put what differs into a second Compose file.");
    const { files, movedTo } = moveToProject(path, [conversion.file], choice.project, context.io.environment);
    const all = files.flatMap(({ tables }) => tables);
    return {
      conversion,
      loaded: { files, movedTo, ...selectServices({ ...conversion, tables: all }, found.services, selection) },
    };
  }
  const [volumes, images] = await Promise.all([
    listStoredVolumes(context.node.client(VolumeService), found.project),
    found.stack === undefined ? [] : listImages(context.node, found.project),
  ]);
  const plain = {
    isPrinted: false,
    reachesLan: true,
    readsImages: true,
    stack: found.stack,
    refusesCheckTimes: found.refusesCheckTimes,
    volumes,
    images,
    appliedServices: selection.services,
  };
  const first = convert(plain);
  const { tables } = first.loaded;
  const { addresses } = first.conversion;
  // The right is only needed to add ranges. So a colleague who lacks it does not take them from a network that has them.
  const networks = tables.filter(({ format, values }) => format.kind === "network" && values["egress_ranges"]);
  const problems = networks.length === 0 ? [] : await validate(networks);
  const isDenied = problems.some(({ code, field }) => code === "PERMISSION_DENIED" && field.includes("egressRanges"));
  const { substitutes = {}, portUses } =
    addresses.size === 0 ? {} : await askForStack(context, found, { withoutStatus: true, addresses: [...addresses] });
  const options = { ...plain, reachesLan: !isDenied, substitutes, portUses };
  const isPlain = !isDenied && portUses === undefined;
  const { conversion, loaded } = isPlain ? first : convert(options);

  const shownNotes: string[] = [];
  const known = new Set(choice.repeatsNotes === true ? [] : found.stack?.shownNotes);
  async function printNotes(
    notes: readonly string[],
    { explanations }: Pick<Conversion, "explanations">,
  ): Promise<void> {
    const hashes = new Map(Array.from(explanations, ([note, subject]) => [note, shortHash(subject)]));
    shownNotes.push(
      ...notes.flatMap((note) => hashes.get(note) ?? []).slice(0, MAXIMUM_SHOWN_NOTES - shownNotes.length),
    );
    await context.printer.warn(...notes.filter((note) => !known.has(hashes.get(note) ?? "")));
  }
  await context.printer.note(readFilesLine(conversion.paths), ...stackNotes(found, substitutes).map(printable));
  await printNotes(conversion.notes, conversion);
  if (isDenied) await printNotes([NO_LAN], { explanations: new Map([[NO_LAN, NO_LAN]]) });
  async function withImageVolumes(
    imageVolumes: ReadonlyMap<string, readonly string[]>,
    checkedImages: ReadonlySet<string>,
  ) {
    const hasNews = checkedImages.size > 0 || imageVolumes.values().some(({ length }) => length > 0);
    if (!conversion.needsImageVolumes && !hasNews) return undefined;
    const next = convert({ ...options, imageVolumes, checkedImages });
    await printNotes(
      next.conversion.notes.filter((note) => !conversion.notes.includes(note)),
      next.conversion,
    );
    return next.loaded;
  }
  const { compose } = found.header;
  // The list of notes still grows when the images are read.
  const header = { ...found.header, compose: compose && { ...compose, substitutes, shownNotes } };
  return { path, isFolder: false, impliesRestart: true, withImageVolumes, header, ...loaded };
}

/** A service can leave a VM that it shares only if that VM is applied too. Otherwise, it would run twice, or its neighbour not at all. */
function withNeighbours(selection: ServiceSelection, { stack, serviceNames }: StackOfFiles): ServiceSelection {
  const running = stack?.services.filter(({ kind }) => kind !== "") ?? [];
  const workloads = new Map(running.map(({ name, kind, object }) => [comparableName(name), `${kind}/${object}`]));
  const touched = new Set(selection.services.flatMap((name) => workloads.get(comparableName(name)) ?? []));
  const neighbours = serviceNames.filter((name) => touched.has(workloads.get(comparableName(name)) ?? ""));
  return { ...selection, services: [...new Set([...selection.services, ...neighbours])] };
}

/**
 * A service that runs is translated also if its profile is not chosen. Otherwise, it would be taken from a VM that it
 * shares, and from the rules of the network.
 * @throws BlixardError USAGE
 */
function requestFor(
  given: ProjectRequest,
  found: StackOfFiles,
  { services, prepared = [] }: ServiceSelection,
): ProjectRequest {
  const { name, loaded, stack, serviceNames } = found;
  const named = [...services, ...prepared];
  const unknown = named.find((service) => !serviceNames.includes(service));
  if (unknown !== undefined)
    usageError(
      `there is no service ${describe(unknown)}`,
      `The files have ${listFirst(serviceNames, NAMED_SERVICES)}.`,
    );
  const running = new Set(
    stack?.services.filter(({ kind }) => kind !== "").map((service) => comparableName(service.name)),
  );
  const further = [...named, ...serviceNames.filter((service) => running.has(comparableName(service)))];
  const furtherServices = further.filter((service) => !loaded.activeServices.includes(service));
  return { ...given, furtherServices, ...(name !== loaded.name && { projectName: name }) };
}
