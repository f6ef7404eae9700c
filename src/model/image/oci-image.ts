/**
 * The documents of container images, and how to find the image for guests in them. Accepts Docker's older media types
 * too. Pure. Source: OCI image specification 1.1.
 */
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { omittable, parseJson } from "#base/json.ts";
import { invalidOciImage } from "./oci-errors.ts";

const text = omittable(z.string());
const texts = omittable(z.array(z.string()));
const number = omittable(z.number());

const platformSchema = z.object({ os: text, architecture: text, variant: text });

const descriptorSchema = z.object({
  mediaType: text,
  digest: z.string(),
  size: z.int().check(z.gte(0)),
  platform: omittable(platformSchema),
  annotations: omittable(z.record(z.string(), z.string())),
});
export type OciDescriptor = z.output<typeof descriptorSchema>;

/** A manifest has a config and layers, an index has other manifests. */
export const ociManifestSchema = z.object({
  manifests: omittable(z.array(descriptorSchema)),
  config: omittable(descriptorSchema),
  layers: omittable(z.array(descriptorSchema)),
});
export type OciManifest = z.output<typeof ociManifestSchema>;

const ociConfigSchema = z.looseObject({
  ...platformSchema.shape,
  config: omittable(
    z.looseObject({
      User: text,
      Env: texts,
      Entrypoint: texts,
      Cmd: texts,
      WorkingDir: text,
      Volumes: omittable(z.record(z.string(), z.unknown())),
      ExposedPorts: omittable(z.record(z.string(), z.unknown())),
      StopSignal: text,
      Shell: texts,
      Healthcheck: omittable(
        z.looseObject({
          Test: texts,
          Interval: number,
          Timeout: number,
          StartPeriod: number,
          StartInterval: number,
          Retries: number,
        }),
      ),
    }),
  ),
  rootfs: omittable(z.looseObject({ diff_ids: texts })),
});
export type OciConfig = z.output<typeof ociConfigSchema>;

/** `manifest.json` of `docker save`. It names files of the archive. */
export const dockerManifestSchema = z.array(z.object({ Config: z.string(), RepoTags: texts, Layers: texts }));

export interface OciImage {
  readonly config: OciDescriptor;
  /** The layers are ordered from the lowest to the highest. */
  readonly layers: readonly OciDescriptor[];
}

/** Docker and containerd allow far fewer. */
export const MAXIMUM_LAYERS = 1000;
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
  const { config, layers = [] } = manifest;
  if (config === undefined) throw invalidOciImage('its manifest has no "config"');
  if (!/^$|^application\/vnd\.(?:oci\.image|docker\.container\.image)\b/.test(config.mediaType ?? "")) {
    throw new BlixardError("IMAGE_INVALID", `this is not a container image, but contains ${config.mediaType}`, {
      hint: "Check its name.",
    });
  }
  requireFewLayers(layers.length);
  return { config, layers };
}

function chooseManifest(all: readonly OciDescriptor[], name: string | undefined): OciDescriptor {
  const named = withName(all, namesOf, name);
  const usable = named.filter(({ platform = {} }) => isForGuests(platform));
  // Signatures have neither a name nor a platform.
  const ours = usable.some(hasName) ? usable.filter(hasName) : usable;
  // Entries with a platform and without a name are variants of one image.
  const images = ours.some((each) => !hasName(each) && each.platform?.architecture) ? [] : ours;
  if (new Set(images.map(({ digest }) => digest)).size > 1) throw severalImages(images.map(namesOf));
  // Variants such as v3 need newer processors.
  const [found] = ours.toSorted((left, right) => variantOf(left).localeCompare(variantOf(right)));
  if (found !== undefined) return found;
  // Attestations have the platform unknown/unknown.
  const other = named.find(({ platform }) => platform?.os !== "unknown")?.platform;
  if (other !== undefined) requireOciPlatform(other);
  throw invalidOciImage("it has no image");
}

/** @param name one of its tags. @throws BlixardError IMAGE_INVALID */
export function chooseDockerImage<Image extends z.output<typeof dockerManifestSchema>[number]>(
  all: readonly Image[],
  name: string | undefined,
): Image {
  // An image without a tag has only its ID, which is the checksum of its config.
  const tagsOf = ({ RepoTags = [], Config }: Image): readonly string[] => [
    ...RepoTags,
    `sha256:${/[0-9a-f]{64}/.exec(Config)?.[0] ?? Config}`,
  ];
  const images = withName(all, tagsOf, name);
  if (images.length > 1) throw severalImages(images.map(tagsOf));
  if (images[0] === undefined) throw invalidOciImage("it has no image");
  return images[0];
}

/** The full name comes first, because Docker writes only the tag to the second one. */
const NAMES = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

function namesOf({ annotations = {}, digest }: OciDescriptor): readonly string[] {
  return [...NAMES.flatMap((key) => annotations[key] ?? []), digest];
}

const hasName = (descriptor: OciDescriptor): boolean => namesOf(descriptor).length > 1;

/** `app` and `docker.io/library/app:latest` are the same name. */
function shortName(name: string): string {
  return name.replace(/^docker\.io\/(?:library\/)?/, "").replace(/:latest$/, "");
}

function withName<Image>(
  all: readonly Image[],
  namesOfImage: (image: Image) => readonly string[],
  name: string | undefined,
): readonly Image[] {
  if (name === undefined) return all;
  const found = all.filter((image) => namesOfImage(image).map(shortName).includes(shortName(name)));
  if (found.length > 0) return found;
  throw mustChoose(`the container image file has no image "${name}", only`, all.map(namesOfImage));
}

function severalImages(names: readonly (readonly string[])[]): BlixardError {
  return mustChoose("the container image file has several images", names);
}

const MAXIMUM_NAMES = 20;
const MAXIMUM_NAME_LENGTH = 300;

/** @param names of each image */
function mustChoose(problem: string, names: readonly (readonly string[])[]): BlixardError {
  const all = [...new Set(names.map(([first = ""]) => first.slice(0, MAXIMUM_NAME_LENGTH)))];
  const more = all.length > MAXIMUM_NAMES ? ` and ${all.length - MAXIMUM_NAMES} more` : "";
  return new BlixardError("IMAGE_INVALID", `${problem}: ${all.slice(0, MAXIMUM_NAMES).join(", ")}${more}`, {
    hint: "Choose one: write docker-archive:FILE:NAME or oci-archive:FILE:NAME for an archive, and oci:DIRECTORY:NAME for a directory.",
  });
}

const variantOf = ({ platform }: OciDescriptor): string => platform?.variant ?? "";

type Platform = z.output<typeof platformSchema>;

/** As for containerd, an empty value means this machine. Tools that build an image without a base write such values. */
function isForGuests({ os = "", architecture = "" }: Platform): boolean {
  return ["", "linux"].includes(os) && ["", "amd64", "x86_64"].includes(architecture);
}

export interface ContainerConfig {
  readonly config: OciConfig;
  /** The SHA-256 of each layer without its compression. */
  readonly diffIds: readonly string[];
}

/** @param layerCount of its manifest. @throws BlixardError IMAGE_INVALID */
export function parseContainerConfig(json: string, layerCount: number): ContainerConfig {
  const config = parseOciConfig(json);
  requireOciPlatform(config);
  requireFewLayers(layerCount);
  const diffIds = (config.rootfs?.diff_ids ?? []).map(sha256OfDigest);
  if (diffIds.length === layerCount) return { config, diffIds };
  throw invalidOciImage(`it has ${layerCount} layers, but its config lists ${diffIds.length}`);
}

/** @throws BlixardError IMAGE_INVALID */
export function parseOciConfig(json: string): OciConfig {
  return parseOciJson(ociConfigSchema, json, "config");
}

function requireFewLayers(count: number): void {
  if (count > MAXIMUM_LAYERS)
    throw invalidOciImage(`it has ${count} layers, and at most ${MAXIMUM_LAYERS} are allowed`);
}

function requireOciPlatform({ os, architecture }: Platform): void {
  if (isForGuests({ os, architecture })) return;
  throw new BlixardError(
    "IMAGE_INVALID",
    `the container image is for ${os || "linux"}/${architecture || "amd64"}, and guests are linux/amd64`,
    {
      hint: "Use the variant for linux/amd64, for example with `docker pull --platform linux/amd64`. `docker build` takes the same option.",
    },
  );
}

/** @throws BlixardError IMAGE_INVALID if the digest is invalid: it becomes part of paths and addresses */
export function sha256OfDigest(digest: string): string {
  if (/^sha256:[0-9a-f]{64}$/.test(digest)) return digest.slice("sha256:".length);
  throw invalidOciImage("it refers to content without a SHA-256 digest");
}

/** @param file names the document in errors. @throws BlixardError IMAGE_INVALID */
export function parseOciJson<Schema extends z.ZodMiniType>(
  schema: Schema,
  json: string,
  file: string,
): z.output<Schema> {
  return parseJson(schema, json, (problem) => invalidOciImage(`${file}: ${problem}`));
}
