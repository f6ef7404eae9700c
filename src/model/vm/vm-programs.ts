/** The further programs of a VM with a container image. They run beside the main one, each in a root of its own. Pure. */
import { describe, invalid, parseImageName } from "../names.ts";
import { containerFields, readyTimeFields, startFields } from "./container-fields.ts";
import { MAIN_PROGRAM, parseProgramName, splitProgram } from "../program-names.ts";
import {
  type MountedDisk,
  mountsOfDisk,
  namedVolumes,
  parseVmVolumes,
  splitVolume,
  type VolumeMount,
} from "./vm-disk.ts";
import { textField, wordsField } from "./vm-field-kinds.ts";

/** Each one with another image needs a device of the machine. */
export const MAXIMUM_PROGRAMS = 7;

const { init, workingDir, stopSignal, readOnly, tmpfs, sysctls, ulimits, startAfter, readyPatienceMs } =
  containerFields;

/** Each has the name and the kind of a field of the VM, so it is read, shown and stored in the same way. */
export const programFields = {
  image: {
    ...textField({
      title: "Image",
      summary: "Name of an imported container image",
      otherwise: "the VM's image",
      placeholder: "IMAGE",
      maximumLength: 63,
      expectation: "the name of an image",
    }),
    parse: (value: unknown, path: string): string =>
      value === undefined || value === "" ? "" : parseImageName(value, path),
  },
  ...startFields,
  ...{ init, workingDir, stopSignal, readOnly, tmpfs, sysctls, ulimits, startAfter, readyPatienceMs },
  ...readyTimeFields,
  volumes: {
    ...wordsField({
      title: "Volumes",
      summary:
        "Volume or disk of the VM that the program mounts, maybe at another path, read-only (:ro) or with a subpath",
      otherwise: "the mounts of the VM",
      mayBeSingle: true,
      pattern: /^/,
      expectation: "NAME, NAME:/path or NAME:/path:ro,subpath=FOLDER",
    }),
    parse: parseVmVolumes,
  },
} as const;

export type ProgramFieldName = keyof typeof programFields;
export const programFieldNames = Object.keys(programFields) as readonly ProgramFieldName[];

export type ProgramSettings = {
  readonly [Name in ProgramFieldName]: ReturnType<(typeof programFields)[Name]["parse"]>;
};

export interface VmProgram extends ProgramSettings {
  readonly name: string;
  /** Admission fills in these two, if the program has an image of its own. */
  readonly imageDigest: string;
  readonly isImageShared: boolean;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseVmPrograms(value: unknown, field: string): readonly VmProgram[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw invalid(field, `${describe(value)} is not a list`, "Give a list of programs.");
  if (value.length > MAXIMUM_PROGRAMS) {
    throw invalid(field, `${value.length} further programs are too many`, `Use at most ${MAXIMUM_PROGRAMS}.`);
  }
  const programs = value.map((program: unknown, index) => parseProgram(program, `${field}[${index}]`));
  const twice = programs.find(({ name }, index) => programs.findIndex((other) => other.name === name) < index);
  if (twice !== undefined) throw invalid(field, `two programs are named "${twice.name}"`, "Give each its own name.");
  // Another order must not restart anything.
  return programs.toSorted((left, right) => (left.name < right.name ? -1 : 1));
}

/** Returns each name once, in order. @throws BlixardError INVALID_ARGUMENT */
export function parseProgramNames(names: readonly string[] = [], field: string): readonly string[] {
  const distinct = [...new Set(names)];
  if (distinct.length > MAXIMUM_PROGRAMS + 1)
    throw invalid(field, `${distinct.length} programs are too many`, `A VM has at most ${MAXIMUM_PROGRAMS + 1}.`);
  return distinct.map((name) => parseProgramName(name, field) ?? MAIN_PROGRAM).toSorted();
}

function parseProgram(value: unknown, field: string): VmProgram {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw invalid(field, `${describe(value)} is not a program`, "Give its name and its settings.");
  }
  const given: { readonly [Name in keyof VmProgram]?: unknown } = value;
  const { imageDigest } = given;
  const name = parseProgramName(given.name, `${field}.name`) ?? MAIN_PROGRAM;
  if (name === MAIN_PROGRAM) {
    const hint = `Give it one such as "worker". The VM's own program is "${MAIN_PROGRAM}".`;
    throw invalid(`${field}.name`, "a further program needs a name of its own", hint);
  }
  const entries = programFieldNames.map((key) => [key, programFields[key].parse(given[key], `${field}.${key}`)]);
  // The table determines both the type and the properties.
  const settings = Object.fromEntries(entries) as ProgramSettings;
  const isPinned = settings.image !== "" && typeof imageDigest === "string" && /^sha256:[\da-f]{64}$/.test(imageDigest);
  const pin = { imageDigest: isPinned ? imageDigest : "", isImageShared: isPinned && given.isImageShared === true };
  return { name, ...settings, ...pin };
}

interface ProgramsSpec {
  readonly programs: readonly VmProgram[];
  readonly environment: readonly string[];
  readonly secrets: Readonly<Record<string, string>>;
  readonly files: readonly { readonly path: string }[];
}

/** Its variables, secrets and files leave with a program. Otherwise, the main program would get them. */
export function withoutItemsOfRemoved<T extends Partial<ProgramsSpec>>(before: Partial<ProgramsSpec>, after: T): T {
  const programs = (before.programs ?? []).filter(({ name }) => !after.programs?.some((kept) => kept.name === name));
  if (programs.length === 0) return after;
  const stays = (text: string): boolean => splitProgram({ programs }, text).program === MAIN_PROGRAM;
  const secrets = Object.entries(after.secrets ?? {}).filter(([target]) => stays(target));
  const files = after.files?.filter(({ path }) => stays(path)) ?? [];
  return { ...after, environment: after.environment?.filter(stays) ?? [], secrets: Object.fromEntries(secrets), files };
}

/** Returns each digest once. An empty one stands for the VM's own image. */
export function imagesOfPrograms({ programs }: Pick<ProgramsSpec, "programs">): readonly string[] {
  return [...new Set(programs.map(({ imageDigest }) => imageDigest))];
}

/** The serial number of the disk that has the image of further programs. */
export function programDiskName(index: number): string {
  return `image.${index}`;
}

/** Returns the mounts that the program names. A name alone stands for the VM's. A volume that was detached is left out. */
export function ownMountsOf(
  { volumes }: Pick<VmProgram, "volumes">,
  disks: readonly MountedDisk[],
): readonly VolumeMount[] {
  return volumes.map(splitVolume).flatMap((mount) => {
    const disk = disks.find(({ name, path }) => name === mount.name && path !== undefined);
    return disk === undefined ? [] : mount.path === undefined ? mountsOfDisk(disk) : mount;
  });
}

/** Returns all that the main program or a further one mounts. Each has a path. */
export function mountsOfProgram(
  program: Pick<VmProgram, "volumes"> | undefined,
  disks: readonly MountedDisk[],
): readonly VolumeMount[] {
  if (program !== undefined && program.volumes.length > 0) return ownMountsOf(program, disks);
  return disks.filter(({ path }) => path !== undefined).flatMap(mountsOfDisk);
}

/** Returns whether a program mounts a volume read-only, with a subpath, or several times. */
export function hasMountOptions(spec: Pick<VmProgram, "volumes"> & Pick<ProgramsSpec, "programs">): boolean {
  return [spec, ...spec.programs].some(({ volumes }) => namedVolumes(volumes).some(({ mounts }) => mounts));
}

/** @param disks the VM's own, and its volumes. @throws BlixardError INVALID_ARGUMENT */
export function checkProgramMounts(programs: readonly VmProgram[], disks: readonly MountedDisk[], field: string): void {
  for (const [index, program] of programs.entries()) {
    const mounts = ownMountsOf(program, disks);
    const path = `${field}.programs[${index}].volumes`;
    const missing = program.volumes.map(splitVolume).find(({ name }) => !mounts.some((mount) => mount.name === name));
    if (missing !== undefined) {
      const hint = `Give the VM the volume with a path, such as ${missing.name}:/data, or take it from the program.`;
      throw invalid(path, `program ${program.name} mounts ${missing.name}, which the VM does not mount`, hint);
    }
    if (new Set(mounts.map((mount) => mount.path)).size < mounts.length)
      throw invalid(path, `program ${program.name} mounts two volumes at one path`, "Give each its own path.");
  }
}

type Ordered = Pick<VmProgram, "name" | "startAfter" | "restartPolicy">;

/** Refuses an order in which a program would wait for ever. @throws BlixardError INVALID_ARGUMENT */
export function checkStartOrder(main: Omit<Ordered, "name">, programs: readonly Ordered[], field: string): void {
  const all = [{ ...main, name: MAIN_PROGRAM }, ...programs];
  const checked = new Set<Ordered>();
  function check(program: Ordered, waiting: readonly Ordered[]): void {
    if (checked.has(program)) return;
    const index = programs.indexOf(program);
    const path = `${index === -1 ? field : `${field}.programs[${index}]`}.startAfter`;
    for (const [name, mustComplete] of program.startAfter.map((text) => text.split(":"))) {
      const other = all.find((each) => each.name === name);
      if (other === undefined)
        throw invalid(path, `the VM has no program ${name}`, `Use ${all.map((each) => each.name).join(", ")}.`);
      if (mustComplete !== undefined && (name === MAIN_PROGRAM || other.restartPolicy === "always")) {
        const hint = `Only a further program without restart = "always" can complete. Write "${name}" to wait until it is ready.`;
        throw invalid(path, `program ${name} never completes`, hint);
      }
      if ([...waiting, program].includes(other))
        throw invalid(path, `program ${name} would wait for itself`, "Remove one program from the circle.");
      check(other, [...waiting, program]);
    }
    checked.add(program);
  }
  for (const program of all) check(program, []);
}
