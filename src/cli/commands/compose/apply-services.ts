/** What `compose up` and `compose run` share: their options for images and orphans, and the apply. */
import type { JsonObject } from "@bufbuild/protobuf";
import { choiceOption, flag, type OptionValues } from "../../command.ts";
import type { Project, ProjectRequest } from "../../compose/read/load-project.ts";
import { Report, textOf, valueAt } from "../../compose/read/value.ts";
import type { ServiceSelection } from "../../compose/select-services.ts";
import { Translation } from "../../compose/translate/translation.ts";
import type { CommandContext } from "../../context.ts";
import { Printer } from "../../output/printer.ts";
import { usageError } from "../../usage-error.ts";
import { applyFiles } from "../apply/apply.ts";
import { consentOf, consentOptions } from "../apply/consent-options.ts";
import { type FileRequest, readRequest } from "../apply/send-files.ts";
import { accepted, type GlobalOptions, isTrue } from "./options.ts";

export const applyOptions = {
  build: flag("Build the images, also if a registry has them. Without it, the others are built all the same."),
  pull: choiceOption(["always", "missing", "never", "policy"], "Replaces the pull_policy of the services."),
  noDeps: flag("Leave the services alone that the named ones depend on."),
  removeOrphans: flag("Delete the services that the files no longer have. Their volumes stay."),
  quietPull: accepted(flag("Progress goes to stderr.")),
  quietBuild: accepted(flag("The output of the builder goes to stderr.")),
  ...consentOptions,
};

type ApplyOptions = OptionValues<typeof applyOptions> & GlobalOptions;

/** As in Compose, stdout has only what the programs print. */
export function withProgressOnStderr(context: CommandContext): CommandContext {
  const { stderr, environment } = context.io;
  return { ...context, printer: new Printer("table", { stdout: stderr, stderr, environment }) };
}

/** It reports nothing. The translation of the apply does that. */
export function quietTranslation(project: Project): Translation {
  return new Translation(project, new Report(), { isPrinted: false, reachesLan: false });
}

/** Returns the keys that `--build`, `--no-build` and `--pull` stand for. @throws BlixardError USAGE */
export function imageOverrides(
  { allServices }: Project,
  names: readonly string[],
  { build, noBuild = false, pull }: ApplyOptions & { readonly noBuild?: boolean },
): Map<string, JsonObject> {
  const overrides = new Map<string, JsonObject>();
  for (const name of names) {
    const service = allServices.get(name);
    const isBuildable = valueAt(service, "build") !== undefined;
    const hasImage = textOf(service, "image") !== "";
    if (isBuildable && noBuild && !hasImage)
      usageError(
        `--no-build needs an \`image\` for service "${name}"`,
        "Leave it out. A build without changes comes from the cache.",
      );
    const policy = isBuildable && build ? "build" : pull === "policy" ? undefined : pull;
    // A service that is only built has nothing to pull.
    const keys = {
      ...(policy !== undefined && hasImage && { pull_policy: policy }),
      ...(isBuildable && noBuild && { build: null }),
    };
    if (Object.keys(keys).length > 0) overrides.set(name, keys);
  }
  return overrides;
}

interface ApplyChoice {
  readonly project: Project;
  readonly sources: ProjectRequest;
  /** Default: the services of the chosen profiles. */
  readonly only: ServiceSelection | undefined;
}

export async function readApplyRequest(
  context: CommandContext,
  options: ApplyOptions,
  { project, sources, only }: ApplyChoice,
): Promise<FileRequest> {
  const prune = options.removeOrphans || isTrue(project.variables["COMPOSE_REMOVE_ORPHANS"]);
  return readRequest(withProgressOnStderr(context), { ...options, output: undefined, sources, only, prune });
}

/** Resolves with the request as it was sent, when the services are ready. */
export function applyServices(
  context: CommandContext,
  request: FileRequest,
  options: ApplyOptions,
  timeoutMs?: number,
): Promise<FileRequest> {
  return applyFiles(withProgressOnStderr(context), request, { ...consentOf(options), wait: true, timeout: timeoutMs });
}
