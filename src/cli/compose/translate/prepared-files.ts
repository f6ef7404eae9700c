/**
 * Finds the mounted files whose owner or mode a service changes each time that it starts. `chown` and `chmod` fail on a
 * read-only mount, which ends the service. Their effect need not last. Pure.
 */
import { posix } from "node:path";
import { isWithin } from "#model/vm/program-data.ts";
import { textOf, textsOf } from "../read/value.ts";
import { shortNameOf } from "./names.ts";
import type { Service } from "./services.ts";

/** The entrypoints of official images give all files in these folders to their user. So do images that are built on them. */
const PREPARED_FOLDERS = [
  "/var/lib/postgresql",
  "/var/lib/mysql",
  "/var/lib/rabbitmq",
  "/var/lib/cassandra",
  "/etc/cassandra",
  "/opt/couchdb",
  "/data/db",
  "/data/configdb",
];
/** These images do the same with `/data`, which is too common a name to count for all. */
const PREPARES_DATA = /^(?:redis|valkey)$/;
const PREPARING_COMMAND = /\b(?:chmod|chown|chgrp)\s[^;&|\n]*/g;

export function isPreparedAtStart({ value }: Service, path: string): boolean {
  const ofImage = PREPARES_DATA.test(shortNameOf(textOf(value, "image"))) ? ["/data"] : [];
  if ([...PREPARED_FOLDERS, ...ofImage].some((folder) => isWithin(path, folder))) return true;
  const script = [...textsOf(value, "entrypoint"), ...textsOf(value, "command")].join(" ");
  const words = script.match(PREPARING_COMMAND)?.flatMap((command) => command.split(/[\s"']+/)) ?? [];
  return words.some((word) => namesFile(word, path));
}

/** The working directory may come from the image, so a relative path counts by its last part. */
function namesFile(word: string, path: string): boolean {
  if (!word.startsWith("/")) return posix.basename(word) === posix.basename(path);
  return isWithin(path, posix.resolve(word.replace(/[^/]*\*.*/s, "")));
}
