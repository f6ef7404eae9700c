/** Tells the user which stack the files mean, where that is not obvious. */
import { existsSync } from "node:fs";
import { BlixardError } from "#base/errors.ts";
import { renamingHint } from "#model/stack.ts";
import type { StackOfFiles } from "./find-stack.ts";

/**
 * A folder that was copied to another disk has no proof of its past. It may also be a new application from the same
 * template, so neither its stack's data nor empty volumes are a safe guess.
 * @throws BlixardError STACK_CONFLICT
 */
export function refuseMovedFolder({ name, loaded, similar, header }: StackOfFiles): void {
  for (const stack of loaded.nameSource === "folder" ? similar : []) {
    const [origin] = stack.origins.filter(({ host, path }) => host === header.host && path !== "");
    if (origin === undefined || existsSync(origin.path)) continue;
    throw new BlixardError(
      "STACK_CONFLICT",
      `this file looks like stack ${stack.name}, whose file ${origin.path} is gone. As ${name}, it would start a second time, with empty volumes`,
      { hint: renamingHint(stack.name, name) },
    );
  }
}

/** @param substitutes see `ListStacksResponse` */
export function stackNotes(
  { name, loaded, similar }: StackOfFiles,
  substitutes: Readonly<Record<string, string>>,
): readonly string[] {
  const twin = loaded.nameSource === "chosen" ? similar[0] : undefined;
  const changes = Object.entries(substitutes).map(([address, substitute]) => {
    const port = /^[\d.]+:(\d+)\/(?:tcp|udp)$/.exec(address)?.[1];
    return port === undefined
      ? `  ${address.replace(/^[^/]*/, substitute).replace(/\/$/, "")} instead of ${address.replace(/\/$/, "")}`
      : `  port ${substitute} instead of ${port}`;
  });
  return [
    ...(name === loaded.name ? [] : [`This folder is stack ${name}, which keeps its name.`]),
    ...(twin === undefined ? [] : [`Stack ${name} starts beside stack ${twin.name}, with volumes of its own.`]),
    ...(changes.length === 0 ? [] : [`Another stack of this application has the file's addresses, so this one gets:`]),
    ...changes,
  ];
}
