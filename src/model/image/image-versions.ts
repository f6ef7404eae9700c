/**
 * A name stands for the newest version of an image, unless an apply has taken that one back. VMs, groups and jobs keep the
 * one that they got, by its digest. Pure.
 */
import { invalid } from "../names.ts";
import { type ImageManifest, versionKey } from "./image.ts";

type Images = ReadonlyMap<string, { readonly value: ImageManifest }>;

export interface ImageVersions {
  readonly images: Images;
  readonly earlierImages: Images;
}

/** Deleting an image takes all of them in one transaction. */
export const MAXIMUM_EARLIER_VERSIONS = 40;

/** @param name is qualified */
export function findImageVersion(view: ImageVersions, name: string, digest: string): ImageManifest | undefined {
  const newest = view.images.get(name)?.value;
  return newest?.digest === digest ? newest : view.earlierImages.get(versionKey(name, digest))?.value;
}

/** Returns undefined for an empty text. @throws BlixardError INVALID_ARGUMENT */
export function parseImageDigest(text: string, field: string): string | undefined {
  if (text === "" || /^sha256:[0-9a-f]{64}$/.test(text)) return text || undefined;
  throw invalid(field, "this is not a digest", "Give sha256: and 64 hexadecimal digits.");
}

/** The newest versions come first. */
export function allImageVersions({ images, earlierImages }: ImageVersions): readonly ImageManifest[] {
  return [...images.values(), ...earlierImages.values()].map(({ value }) => value);
}
