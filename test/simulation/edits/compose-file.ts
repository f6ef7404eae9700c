/** A Compose file as plain data, which edits change and models read. Pure. */
import type { ProjectRequest } from "#cli/compose/read/load-project.ts";
import { type Fragment, fragmentsOf, type Keys } from "./service-keys.ts";

export interface Mount {
  /** The key of a named volume, or a folder such as `./uploads`. Empty: the volume is anonymous. */
  readonly source: string;
  readonly path: string;
}

export interface Service {
  /** It stays the same when the service is renamed. Its program has it in the variable `WHO`. */
  readonly id: number;
  readonly name: string;
  readonly image: ImageName;
  readonly mounts: readonly Mount[];
  /** A lasting service has `restart: always`, so a VM that it shares is named after it. A job runs to its end. */
  readonly role: "plain" | "lasting" | "job";
  readonly version: number;
  readonly tag: number;
  readonly keys: Keys;
  /** It has a profile of its own, which the user chooses or omits. */
  readonly profile?: "chosen" | "omitted" | undefined;
  /** Its program crashes from the start, or only after the apply has succeeded. */
  readonly fault?: "at-once" | "later" | undefined;
}

export interface ComposeFile {
  readonly services: readonly Service[];
}

export const STACK = "shop";
/** Each image declares these folders with `VOLUME`. */
export const IMAGES = { app: [], store: ["/data"], queue: ["/data", "/cache"] } as const;
export type ImageName = keyof typeof IMAGES;

export function isBelow(inner: string, outer: string): boolean {
  return inner === outer || inner.startsWith(`${outer}/`);
}

/** Docker gives a folder of the image an anonymous volume. Blixard leaves out those of jobs, and those inside of a mount. */
export function mountsOf({ image, mounts, role }: Service): readonly Mount[] {
  const folders: readonly string[] = role === "job" ? [] : IMAGES[image];
  const open = folders.filter((folder) => !mounts.some(({ path }) => isBelow(folder, path)));
  return [...mounts, ...open.map((path) => ({ source: "", path }))];
}

/** Two mounts have the same data if this is the same. */
export function sourceOf({ id }: Service, { source, path }: Mount): string {
  return source || `${id}:${path}`;
}

/** The shell has these variables. */
const VARIABLES = { FIRST: "first-value", SECOND: "second-value" };

function profileOf({ id }: Service): string {
  return `profile${id}`;
}

/** Returns all that the file says about the service. */
export function definitionOf(service: Service, { services }: ComposeFile) {
  const { id, image, tag, mounts, role, version, fault, keys, profile } = service;
  const earlier = services.filter((other) => other.id < id);
  const neighbour = earlier.findLast((other) => other.profile === undefined && other.keys["schedule"] === undefined);
  const fragments = fragmentsOf({
    id,
    keys,
    isJob: role === "job",
    hasVolumes: mountsOf(service).length > 0,
    neighbour: neighbour && { ...neighbour, isJob: neighbour.role === "job" },
    isFirstWith: (key) => profile === undefined && earlier.every((other) => other.keys[key] === undefined),
    hasSidecars: services.some((other) => other.keys["sidecar"] !== undefined),
  });
  const merged = (part: Exclude<keyof Fragment, "top">): Readonly<Record<string, unknown>> =>
    Object.fromEntries(fragments.flatMap((fragment) => Object.entries(fragment[part] ?? {})));
  const [environment, extension, own] = [merged("environment"), merged("extension"), merged("service")];
  const settings = {
    image: `${image}:${tag}`,
    environment: { WHO: id, VERSION: version, FAULT: fault, ...environment },
    volumes: mounts.map(({ source, path }) => (source === "" ? path : `${source}:${path}`)),
    ...(role === "lasting" && { restart: "always" }),
    ...(profile !== undefined && { profiles: [profileOf(service)] }),
    ...own,
    "x-blixard": { ...(role === "job" && { job: true }), ...extension },
  };
  const isIdle = extension["schedule"] !== undefined || JSON.stringify(own).includes('"replicas":0');
  return {
    settings,
    top: fragments.flatMap(({ top = {} }) => Object.entries(top)),
    /** An apply starts no program of an idle service. */
    activity: isIdle ? "idle" : environment["ENDS"] === undefined ? "runs" : "ends",
  } as const;
}

export function toYaml(file: ComposeFile): string {
  const { services } = file;
  const keys = services.flatMap(({ mounts }) => mounts.map(({ source }) => source)).filter((each) => /^\w/.test(each));
  const definitions = services.map((service) => ({ name: service.name, ...definitionOf(service, file) }));
  const top = new Map<string, object>([["volumes", Object.fromEntries(keys.map((key) => [key, {}]))]]);
  for (const [section, entries] of definitions.flatMap((each) => each.top))
    top.set(section, { ...top.get(section), ...entries });
  return [
    `name: ${STACK}\nservices:\n`,
    ...definitions.map(({ name, settings }) => `  ${name}: ${JSON.stringify(settings)}\n`),
    ...top.entries().map(([section, entries]) => `${section}: ${JSON.stringify(entries)}\n`),
  ].join("");
}

/** Returns what the command has read, and the profiles of its options. */
export function sourcesOf(file: ComposeFile): ProjectRequest {
  return {
    files: [{ path: `/nowhere/${STACK}/compose.yaml`, text: toYaml(file) }],
    environment: VARIABLES,
    envFiles: [],
    profiles: file.services.filter(({ profile }) => profile === "chosen").map(profileOf),
  };
}
