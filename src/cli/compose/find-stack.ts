/** Asks the cluster which stack some Compose files mean. It reads the files, but does not translate them. */
import { create } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  ApplyHeaderSchema,
  ApplyService,
  type ListStacksResponse,
  ListStacksResponseSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { type Stack, StackNameSource, type StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";
import { findPlace, identifyFolder, placeOfInput, STANDARD_INPUT } from "../file/file-place.ts";
import { movedSet } from "../file/move-to-project.ts";
import { describeServices } from "./describe-services.ts";
import { type ComposeChoice, readComposeFiles } from "./read-files.ts";
import { loadProject, type Project, type ProjectRequest } from "./read/load-project.ts";
import { EXTENSION } from "./read/shapes.ts";
import { Report, textOf } from "./read/value.ts";
import { prefixOf } from "./translate/names.ts";

export interface StackOfFiles {
  /** The folder may have another name by now. */
  readonly name: string;
  /** The project of the cluster. Empty: the caller's default. */
  readonly project: string;
  /** Undefined: the files were never applied there. */
  readonly stack: Stack | undefined;
  /** See `ListStacksResponse.similar`. */
  readonly similar: readonly Stack[];
  /** See `ListStacksResponse.refuses_check_times`. */
  readonly refusesCheckTimes: boolean;
  /** The files have these, in any profile. */
  readonly serviceNames: readonly string[];
  readonly loaded: Project;
  /** It names the stack, and has no flags. */
  readonly header: ApplyHeader;
  /** See `describeServices`. */
  readonly services: readonly StackService[];
}

const nameSources: Readonly<Record<Project["nameSource"], StackNameSource>> = {
  folder: StackNameSource.GUESSED,
  file: StackNameSource.FILE,
  chosen: StackNameSource.CHOSEN,
};

/** It makes one call, and prints nothing. @throws BlixardError USAGE, CONFIG_UNREADABLE, STACK_CONFLICT */
export async function findStackOfFiles(context: CommandContext, choice: ComposeChoice): Promise<StackOfFiles> {
  return findStack(context, await readComposeFiles(context, choice), choice.project, { withoutStatus: false });
}

/** @param chosenProject that of `--project` @throws BlixardError STACK_CONFLICT */
export async function findStack(
  context: CommandContext,
  request: ProjectRequest,
  chosenProject: string | undefined,
  { withoutStatus }: { readonly withoutStatus: boolean },
): Promise<StackOfFiles> {
  // The translation reports what is wrong with the files. Their stack can be stopped or undone all the same.
  const loaded = loadProject(request, new Report());
  const home = textOf(loaded.root, EXTENSION, "project");
  const movedTo = home === "" || chosenProject === home ? undefined : chosenProject;
  const { path } = request.files[0];
  const place = path === STANDARD_INPUT ? placeOfInput : await findPlace(path, false, movedTo);
  const compose = {
    nameSource: nameSources[loaded.nameSource],
    folderId: identifyFolder(loaded.directory),
    guessedName: loaded.nameSource === "folder" ? loaded.name : "",
  };
  function headerFor(name: string): ApplyHeader {
    const set = movedTo === undefined ? prefixOf(name) : movedSet(prefixOf(name), movedTo);
    return create(ApplyHeaderSchema, { ...place, set, compose: { ...compose, name } });
  }
  const [project, services] = [chosenProject ?? home, describeServices(loaded)];
  const asked = { project, header: headerFor(loaded.name), services };
  const { stacks, similar, refusesCheckTimes } = await askForStack(context, asked, { withoutStatus });
  const [stack] = stacks;
  const name =
    stack === undefined || prefixOf(stack.name) === prefixOf(loaded.name) || loaded.nameSource !== "folder"
      ? loaded.name
      : stack.name;
  const serviceNames = services.map((service) => service.name);
  return { name, project, stack, similar, refusesCheckTimes, serviceNames, loaded, header: headerFor(name), services };
}

/** @throws BlixardError STACK_CONFLICT */
export async function askForStack(
  { node }: CommandContext,
  { project, header, services }: Pick<StackOfFiles, "project" | "header" | "services">,
  more: { readonly withoutStatus: boolean; readonly addresses?: string[] },
): Promise<ListStacksResponse> {
  try {
    return await node.client(ApplyService).listStacks({ project, file: header, services: [...services], ...more });
  } catch (error) {
    const { code } = fromRpcError(error);
    // Such a server cannot say which ports VMs have. Moving them to services would restart the VMs.
    if (code === forOlderPeers("stacks", "UNIMPLEMENTED"))
      return create(ListStacksResponseSchema, {
        portUses: { vmPorts: more.addresses ?? [] },
        refusesCheckTimes: forOlderPeers("checkTimes", true),
      });
    // The apply creates the project, or says what is wrong with it or with the files.
    if (code === "OBJECT_NOT_FOUND" || code === "INVALID_ARGUMENT") return create(ListStacksResponseSchema);
    throw error;
  }
}
