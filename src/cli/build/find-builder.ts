/** Finds the builder that the user has. */
import { BlixardError } from "#base/errors.ts";
import type { CommandContext } from "../context.ts";
import { printable } from "../output/text.ts";
import { usageError } from "../usage-error.ts";
import { type Builder, builders } from "./builder-arguments.ts";
import { askBuilder } from "./run-builder.ts";

const VARIABLE = "BLIXARD_BUILDER";
const INSTALL =
  "Install Docker, Podman or buildah, on Debian with `sudo apt install podman`. Or build the image elsewhere, and name it with `source` (in a Compose file: `image`).";

export interface BuilderSearch {
  /** The first one that works. */
  readonly builder: Builder | undefined;
  /** Why those before it do not work. Builders that are not installed are left out. */
  readonly failures: readonly string[];
  /** The user has asked for this one. */
  readonly chosen: string;
}

/** Docker's client is often installed without an engine that runs, so each is asked. @throws BlixardError USAGE */
export async function searchBuilder(context: CommandContext): Promise<BuilderSearch> {
  const chosen = context.io.environment[VARIABLE]?.trim() ?? "";
  const candidates = builders.filter((builder) => chosen === "" || builder === chosen);
  if (candidates.length === 0) usageError(`${VARIABLE} names no builder`, `Use one of ${builders.join(", ")}.`);
  const failures: string[] = [];
  for (const builder of candidates) {
    const question = builder === "docker" ? ["version", "--format={{.Server.Version}}"] : ["info"];
    const { outcome, complaint } = await askBuilder(context, builder, question);
    if (outcome === "succeeded") return { builder, failures, chosen };
    if (outcome === "failed") failures.push(`${builder} does not work (${printable(complaint)})`);
  }
  return { builder: undefined, failures, chosen };
}

/** @param problem what cannot be done */
export function missingBuilder({ failures, chosen }: BuilderSearch, problem: string, field: string): BlixardError {
  const why = failures.join(", and ") || (chosen === "" ? "no builder is installed" : `${chosen} is not installed`);
  return new BlixardError("TOOL_MISSING", `${problem}: ${why}`, {
    field,
    hint:
      failures.length === 0
        ? INSTALL
        : "Start or repair that builder, or install another one: Docker, Podman or buildah.",
  });
}
