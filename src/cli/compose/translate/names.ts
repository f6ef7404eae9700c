/**
 * As in Compose, names begin with that of the Compose project, so that two files can both have a `db`. The key of a
 * volume must never change, because another one would mean another, empty volume. Pure.
 */
import { hash } from "node:crypto";
import { MAXIMUM_OWNER_NAME_LENGTH } from "#kinds/vm-settings.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { isDiskName } from "#model/vm/vm-disk.ts";

const MAXIMUM_PREFIX_LENGTH = 24;
const MAXIMUM_VOLUME_LENGTH = 20;
const MAXIMUM_PROGRAM_LENGTH = 32;
const SHORTEST_PREFIX_LENGTH = 4;
const HASH_LENGTH = 5;

/** Returns lower-case letters, digits and `-`, with a letter at the beginning. */
function slugOf(text: string): string {
  const words = text.toLowerCase().match(/[a-z0-9]+/g) ?? [];
  return (/^[a-z]/.test(words[0] ?? "") ? words : ["app", ...words]).join("-");
}

function withHash(slug: string, identity: string, maximumLength: number): string {
  const suffix = BigInt(`0x${hash("sha256", identity)}`)
    .toString(36)
    .slice(-HASH_LENGTH);
  return `${slug.slice(0, maximumLength - HASH_LENGTH - 1).replace(/-$/, "")}-${suffix}`;
}

function fitted(text: string, maximumLength: number): string {
  const slug = slugOf(text);
  return slug.length <= maximumLength ? slug : withHash(slug, text, maximumLength);
}

/** It is also the name of the network, which cannot be one of the kinds of networks. */
export function prefixOf(projectName: string): string {
  return fitted(projectName.replace(/^(?:none|user|bridge)$/, "app-$&"), MAXIMUM_PREFIX_LENGTH);
}

export function objectName(...parts: readonly string[]): string {
  return fitted(parts.join("-"), MAXIMUM_OWNER_NAME_LENGTH);
}

export function programName(service: string): string {
  return fitted(slugOf(service) === MAIN_PROGRAM ? `app-${service}` : service, MAXIMUM_PROGRAM_LENGTH);
}

/** @param prefix is empty for a volume whose name the file gives */
export function namedVolumeKey(prefix: string, name: string): string {
  const whole = slugOf(`${prefix}-${name}`);
  return isDiskName(whole) ? whole : withHash(slugOf(name), `${prefix} ${name}`, MAXIMUM_VOLUME_LENGTH);
}

/** The hash keeps `./data` apart from the volume `data`, and from `./other/data`. */
export function pathVolumeKey(prefix: string, path: string): string {
  const last = path.split("/").findLast((part) => /[a-z0-9]/i.test(part)) ?? prefix;
  return withHash(slugOf(last), `${prefix} path ${path}`, MAXIMUM_VOLUME_LENGTH);
}

export function anonymousVolumeKey(prefix: string, service: string, path: string): string {
  return pathVolumeKey(prefix, `${service}:${path}`);
}

/** If it is too long, the prefix gets shorter first, and then the last words are left out. */
export function readableVolumeName(prefix: string, wording: string, suffix = ""): string {
  const room = MAXIMUM_VOLUME_LENGTH - suffix.length;
  const words = wording.toLowerCase().match(/[a-z0-9]+/g) ?? ["data"];
  const head = prefix.slice(0, Math.max(SHORTEST_PREFIX_LENGTH, room - words.join("-").length - 1)).replace(/-$/, "");
  while (words.length > 1 && [head, ...words].join("-").length > room) words.pop();
  return `${[head, ...words].join("-").slice(0, room)}${suffix}`;
}

/** `postgres` for `docker.io/library/postgres:17` */
export function shortNameOf(image: string): string {
  return /([^/:@]*)[^/]*$/.exec(image)?.[1] ?? "";
}
