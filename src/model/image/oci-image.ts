/** Finds the image for guests in an OCI index. Accepts Docker's older media types too. Pure. Source: OCI image specification 1.1. */
import { BlixardError } from "#base/errors.ts";

export interface OciDescriptor {
  readonly mediaType?: string;
  readonly digest: string;
  readonly size: number;
  readonly platform?: { readonly os?: string; readonly architecture?: string; readonly variant?: string };
  readonly annotations?: Readonly<Record<string, string>>;
}

/** A manifest has a config and layers, an index has other manifests. */
export interface OciManifest {
  readonly mediaType?: string;
  readonly manifests?: readonly OciDescriptor[];
  readonly config?: OciDescriptor;
  readonly layers?: readonly OciDescriptor[];
}

export interface OciImage {
  readonly config: OciDescriptor;
  /** From the lowest to the highest. */
  readonly layers: readonly OciDescriptor[];
}

/** Docker and containerd allow far fewer. */
const MAXIMUM_LAYERS = 1000;
const MAXIMUM_NESTING = 3;
export const MAXIMUM_OCI_JSON_BYTES = 4 * 2 ** 20;

/**
 * @param read returns the content of a descriptor that is a manifest or an index
 * @param name selects one of several images in the index: its tag or full name
 * @throws BlixardError IMAGE_INVALID; errors of `read`
 */
export async function findOciImage(
  root: OciManifest,
  read: (descriptor: OciDescriptor) => Promise<OciManifest>,
  name?: string,
): Promise<OciImage> {
  let manifest = root;
  for (let depth = 0; manifest.manifests !== undefined; depth++) {
    if (depth === MAXIMUM_NESTING) throw invalidOciImage("its indexes are nested too deeply");
    manifest = await read(chooseManifest(manifest.manifests, depth === 0 ? name : undefined));
  }
  const { config, layers } = manifest;
  if (!Array.isArray(layers) || config === undefined) throw invalidOciImage("its manifest has no layers");
  if (!/^$|^application\/vnd\.(?:oci\.image|docker\.container\.image)\b/.test(config.mediaType ?? "")) {
    throw new BlixardError("IMAGE_INVALID", `this is not a container image, but contains ${config.mediaType}`, {
      hint: "Check its name.",
    });
  }
  if (layers.length > MAXIMUM_LAYERS) {
    throw invalidOciImage(`it has ${layers.length} layers, and at most ${MAXIMUM_LAYERS} are allowed`);
  }
  return { config, layers: layers as readonly OciDescriptor[] };
}

function chooseManifest(all: readonly OciDescriptor[], name: string | undefined): OciDescriptor {
  const named = name === undefined ? all : all.filter((descriptor) => namesOf(descriptor).includes(name));
  const names = new Set(all.flatMap(namesOf));
  if (named.length === 0 && name !== undefined) throw invalidOciImage(`it has no image "${name}"${listOf(names)}`);
  const ours = named.filter(({ platform }) => platform === undefined || isForGuests(platform));
  const digests = new Set(ours.filter((descriptor) => namesOf(descriptor).length > 0).map(({ digest }) => digest));
  if (digests.size > 1) throw invalidOciImage(`it has several images${listOf(names)}`);
  // Variants such as v3 need newer processors.
  const [found] = ours.toSorted((left, right) => variantOf(left).localeCompare(variantOf(right)));
  if (found !== undefined) return found;
  // Attestations have the platform unknown/unknown.
  const other = named.find(({ platform }) => platform?.os !== "unknown")?.platform;
  if (other !== undefined) requireOciPlatform(other);
  throw invalidOciImage("it has no image");
}

const NAMES = ["org.opencontainers.image.ref.name", "io.containerd.image.name"];

function namesOf({ annotations = {} }: OciDescriptor): readonly string[] {
  return NAMES.flatMap((key) => annotations[key] ?? []);
}

const MAXIMUM_NAMES = 10;

function listOf(names: ReadonlySet<string>): string {
  return names.size === 0 ? "" : `: ${[...names].slice(0, MAXIMUM_NAMES).join(", ")}`;
}

const variantOf = ({ platform }: OciDescriptor): string => platform?.variant ?? "";

type Platform = NonNullable<OciDescriptor["platform"]>;

function isForGuests({ os, architecture }: Platform): boolean {
  return os === "linux" && architecture === "amd64";
}

/** @throws BlixardError IMAGE_INVALID */
export function requireOciPlatform({ os = "linux", architecture = "amd64" }: Platform): void {
  if (isForGuests({ os, architecture })) return;
  throw new BlixardError(
    "IMAGE_INVALID",
    `the container image is for ${os}/${architecture}, and guests are linux/amd64`,
    { hint: "Use the variant for linux/amd64, for example with `docker pull --platform linux/amd64`." },
  );
}

/** @throws BlixardError IMAGE_INVALID if the digest is invalid: it becomes part of paths and addresses */
export function sha256OfDigest(digest: unknown): string {
  if (typeof digest === "string" && /^sha256:[0-9a-f]{64}$/.test(digest)) return digest.slice("sha256:".length);
  throw invalidOciImage("it refers to content without a SHA-256 digest");
}

/** @throws BlixardError IMAGE_INVALID */
export function parseOciJson(text: string): object {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === "object" && value !== null) return value;
  } catch (cause) {
    throw invalidOciImage("its description is not JSON", cause);
  }
  throw invalidOciImage("its description is not an object");
}

/** @param why a clause */
export function invalidOciImage(why: string, cause?: unknown): BlixardError {
  return new BlixardError("IMAGE_INVALID", `the container image cannot be used: ${why}`, {
    cause,
    hint: "Save it again, for example with `skopeo copy docker://IMAGE oci-archive:FILE`.",
  });
}
