/** A Compose file as plain data, which edits change and models read. Pure. */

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

export function toYaml({ services }: ComposeFile): string {
  const keys = services.flatMap(({ mounts }) => mounts.map(({ source }) => source)).filter((each) => /^\w/.test(each));
  const lines = services.map(({ id, name, image, mounts, role, version, fault }) => {
    const settings = {
      image,
      environment: { WHO: id, VERSION: version, FAULT: fault },
      volumes: mounts.map(({ source, path }) => (source === "" ? path : `${source}:${path}`)),
      ...(role === "lasting" && { restart: "always" }),
      ...(role === "job" && { "x-blixard": { job: true } }),
    };
    return `  ${name}: ${JSON.stringify(settings)}\n`;
  });
  const volumes = Object.fromEntries(keys.map((key) => [key, {}]));
  return `name: ${STACK}\nservices:\n${lines.join("")}volumes: ${JSON.stringify(volumes)}\n`;
}
