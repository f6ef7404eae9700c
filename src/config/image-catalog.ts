/** The catalog of well-known images: a TOML file, either Blixard's or a site's own. */
import { dirname, resolve } from "node:path";
import type { CatalogImage } from "#model/image/image.ts";
import { readTomlFile } from "./config.ts";
import { packagePath } from "./paths.ts";
import { ConfigError, type Problem } from "./problem.ts";
import { readDocument } from "./read-section.ts";
import { optional, required, withDefault, type ObjectOf } from "./schema-types.ts";
import { tableList } from "./table-list-kind.ts";
import { parseTomlDocument } from "./toml-document.ts";
import { text } from "./value-kinds.ts";

const MAXIMUM_IMAGES = 500;

const webAddress = text({
  pattern: /^https?:\/\/[^\s/]+\/\S+$/,
  expectation: "an http(s) address",
  maximumLength: 2048,
});
const checksum = text({
  pattern: /^([0-9a-fA-F]{64}|[0-9a-fA-F]{128}|https?:\/\/\S+)$/,
  expectation: "a checksum in hex, or the http(s) address of a list",
  maximumLength: 2048,
});

const imageKeys = {
  name: required(
    text({ pattern: /^[a-z0-9][a-z0-9._-]{0,62}$/, expectation: "the name of an image" }),
    "Name of the image.",
  ),
  title: withDefault(text({ maximumLength: 200, allowEmpty: true }), "", "What it is, for people."),
  disk: required(webAddress, "Address of the disk."),
  sha256: optional(checksum, "Its SHA-256, or the address of a list that has it."),
  sha512: optional(checksum, "Its SHA-512, or the address of a list that has it."),
} as const;

const catalogSchema = {
  images: withDefault(tableList(imageKeys, { noun: "image", maximumItems: MAXIMUM_IMAGES }), [], "The images."),
} as const;

/**
 * @param path undefined for Blixard's own catalog
 * @throws BlixardError CONFIG_UNREADABLE, ConfigError
 */
export async function loadImageCatalog(path: string | undefined): Promise<readonly CatalogImage[]> {
  const file = path ?? packagePath("images/catalog.toml");
  return parseImageCatalog(file, await readTomlFile(file));
}

/** @throws ConfigError */
export function parseImageCatalog(path: string, source: string): readonly CatalogImage[] {
  const problems: Problem[] = [];
  const values = readDocument(parseTomlDocument(path, source), catalogSchema, {
    file: path,
    baseDirectory: dirname(resolve(path)),
    environment: {},
    subject: "an image catalog",
    problems,
    warnings: [],
  });
  if (problems.length > 0) throw new ConfigError(path, problems);
  const images = (values.get("images")?.value ?? []) as readonly ObjectOf<typeof imageKeys>[];
  return images.map(({ name, title, disk, sha256 = "", sha512 = "" }) => ({ name, title, disk, sha256, sha512 }));
}
