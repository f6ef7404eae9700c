/** Imports the images and saves the templates that an apply lacks. Their sources are on this machine, or it downloads them. */
import type { PlannedChange } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ImageSource } from "#gen/api/blixard/v1/image_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import type { Kind } from "#kinds/kind.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { callsOf } from "#kinds/object-calls.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../../context.ts";
import { vmDraftOf } from "../../file/file-format.ts";
import type { LoadedFiles } from "../../file/read-file.ts";
import { usageError } from "../../usage-error.ts";
import { waitForAnswer } from "../../wait.ts";
import { hasSource, type ImageToSend, requireImportable, requireSources } from "../image/image-source.ts";
import { findKnownImage } from "../image/known-image.ts";
import { sendImage } from "../image/send-image.ts";
import { withSourceVm } from "../template/create.ts";
import { problemText } from "./send-files.ts";

/** Finds what is wrong with the source of a missing image without a download. @throws as `provide` */
export async function checkSource(context: CommandContext, files: LoadedFiles, change: PlannedChange): Promise<void> {
  const { name, declaration } = change;
  const content = files.tables[declaration ?? -1]?.declaration.content;
  if (content?.case !== "image") return;
  try {
    await requireSources(await findSource(context, name, content.value), context);
  } catch (error) {
    throw inFile(files, declaration, error);
  }
}

/** @throws BlixardError with the place in the file */
export async function provide(
  command: CommandContext,
  files: LoadedFiles,
  { name, project, declaration }: PlannedChange,
  appliedFrom: string,
): Promise<void> {
  const table = files.tables[declaration ?? -1];
  if (table === undefined) throw new BlixardError("INTERNAL", `the node asks for ${name}, which is not declared`);
  await using node = command.node.inProject(project);
  const context = { ...command, node };
  const { content } = table.declaration;
  try {
    if (content.case === "image") {
      const { digest, plainHttp } = content.value;
      const image = await findSource(context, name, content.value);
      const registry = { authFile: undefined, plainHttp };
      await sendImage(context, { name, image, digest, registry, appliedFrom, operationId: context.io.randomHex(16) });
      return;
    }
    const templates = node.client(TemplateService);
    const draft = vmDraftOf(table.values);
    const source = { name, draft, after: draft.readyCommand, operationId: undefined, timeoutMs: undefined };
    await withSourceVm(context, source, (vm, operationId) =>
      waitForAnswer(context, name, (call) =>
        templates.createTemplate({ name, vm, operationId, appliedFrom, fromImage: true }, call),
      ),
    );
  } catch (error) {
    throw inFile(files, declaration, error);
  }
}

/**
 * Deletes the projects and networks that were created only for an image that could not be provided. The cluster refuses
 * that for those that have something in them by now.
 * @returns the deletions
 */
export async function takeBack({ node }: CommandContext, done: readonly PlannedChange[]): Promise<PlannedChange[]> {
  const deletions: PlannedChange[] = [];
  for (const change of done.toReversed()) {
    const { action, name, project } = change;
    const kind = [projectKind, networkKind].find((each) => each.name === change.kind);
    if (action !== "create" || kind === undefined) continue;
    const deletion = callsOf(kind as Kind, node.client(kind.service)).delete({ name, project }, {});
    if (await succeeds(deletion)) deletions.push({ ...change, action: "delete" });
  }
  return deletions;
}

export function inFile(files: LoadedFiles, declaration: number | undefined, error: unknown): BlixardError {
  const { code, field = "", message, hint, cause } = fromRpcError(error);
  return new BlixardError(code, problemText(files, { declaration, field, message }), { hint, cause });
}

async function findSource(context: CommandContext, name: string, source: ImageSource): Promise<ImageToSend> {
  const image = {
    disk: source.disk || undefined,
    kernel: source.kernel || undefined,
    initrd: source.initrd || undefined,
    cmdline: source.commandLine || undefined,
    firmware: (["bios", "uefi"] as const).find((each) => each === source.firmware),
    guestAgent: source.guestAgent,
  };
  const found = hasSource(image) ? image : await findKnownImage(context, name);
  if (found === undefined)
    usageError("the image is missing, and has no source", "Add `source`, or import it with `blixard image import`.");
  requireImportable(found);
  return found;
}
