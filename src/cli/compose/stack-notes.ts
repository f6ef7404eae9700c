/** Tells the user which stack the files mean, where that is not obvious. */
import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Stack } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { renamingHint } from "#model/stack.ts";
import { findPlace } from "../file/file-place.ts";
import type { StackOfFiles } from "./find-stack.ts";

/**
 * A folder that was copied to another disk has no proof of its past. It may also be a new application from the same
 * template, so neither its stack's data nor empty volumes are a safe guess.
 * @throws BlixardError STACK_CONFLICT
 */
export async function refuseMovedFolder({ name, loaded, similar, header }: StackOfFiles): Promise<void> {
  for (const stack of loaded.nameSource === "folder" ? similar : []) {
    const path = await findEarlierPath(stack, header);
    if (path === undefined || existsSync(path)) continue;
    throw new BlixardError(
      "STACK_CONFLICT",
      `this file looks like stack ${stack.name}, whose file ${path} is gone. As ${name}, it would start a second time, with empty volumes`,
      { hint: renamingHint(stack.name, name) },
    );
  }
}

/** Release 0.2.0 has recorded only the hash of the path. It can confirm that the folder was renamed in its place. */
async function findEarlierPath({ name, origins }: Stack, { host, path }: ApplyHeader): Promise<string | undefined> {
  const recorded = origins.find((origin) => origin.host === host && origin.path !== "");
  if (recorded !== undefined || path === "") return recorded?.path;
  const guess = join(dirname(dirname(path)), name, basename(path));
  const { location } = await findPlace(guess, false, undefined);
  return origins.some((origin) => origin.location === location) ? guess : undefined;
}

/** @param substitutes see `ListStacksResponse` */
export function stackNotes(
  { name, loaded, similar }: StackOfFiles,
  substitutes: Readonly<Record<string, string>>,
): readonly string[] {
  const twin = loaded.nameSource === "file" ? undefined : similar.find(({ volumes }) => volumes.length > 0);
  const changes = Object.entries(substitutes).map(([address, substitute]) => {
    const port = /^[\d.]+:(\d+)\/(?:tcp|udp)$/.exec(address)?.[1];
    return port === undefined
      ? `  ${address.replace(/^[^/]*/, substitute).replace(/\/$/, "")} instead of ${address.replace(/\/$/, "")}`
      : `  port ${substitute} instead of ${port}`;
  });
  return [
    ...(name === loaded.name ? [] : [`This folder is stack ${name}, which keeps its name.`]),
    ...(twin === undefined
      ? []
      : [
          `As stack ${name}, these files get volumes of their own. Stack ${twin.name} has similar services, and keeps its data.`,
        ]),
    ...(changes.length === 0
      ? []
      : ["This stack runs beside another one of the same application, so it has other addresses:"]),
    ...changes,
  ];
}
