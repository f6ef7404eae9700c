/** Imports the images and saves the templates that an apply lacks. Their sources are on this machine, or it downloads them. */
import type { ApplyPlan, PlannedChange } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ImageSource } from "#gen/api/blixard/v1/image_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { qualifiedName } from "#model/project.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../../context.ts";
import { vmDraftOf } from "../../file/file-format.ts";
import type { LoadedFiles, Table } from "../../file/read-file.ts";
import { usageError } from "../../usage-error.ts";
import { waitForAnswer } from "../../wait.ts";
import { hasSource, type ImageToSend, requireImportable, requireSources } from "../image/image-source.ts";
import { findKnownImage } from "../image/known-image.ts";
import { sendImage } from "../image/send-image.ts";
import { type SourceVm, withSourceVm } from "../template/create.ts";
import { printChanges } from "./follow-apply.ts";
import { isMissingImage } from "./plan-view.ts";
import { problemText } from "./send-files.ts";

/** Finds what is wrong with the sources of the missing images, without a download. @throws as `provideMissing` */
export async function checkSources(context: CommandContext, files: LoadedFiles, { changes }: ApplyPlan): Promise<void> {
  for (const { name, declaration } of changes.filter(isMissingImage)) {
    const content = files.tables[declaration ?? -1]?.declaration.content;
    try {
      if (content?.case === "image") await requireSources(await findSource(context, name, content.value), context);
    } catch (error) {
      throw inFile(files, declaration, error);
    }
  }
}

interface Provided {
  /** Their declarations name the staged versions. */
  readonly tables: readonly Table[];
  /** These changes are made and printed. The apply itself lists the images that it names. */
  readonly done: readonly PlannedChange[];
}

/** A plan has its images before its templates. @throws BlixardError with the place in the file */
export async function provideMissing(context: CommandContext, files: LoadedFiles, plan: ApplyPlan): Promise<Provided> {
  const done = plan.changes.filter((change) => change.done);
  await printChanges(context, done);
  await checkSources(context, files, plan);
  const staged = new Map<string, string>();
  const tables = [...files.tables];
  for (const change of plan.changes.filter(isMissingImage)) {
    const { name, project, declaration: index = -1 } = change;
    const table = tables[index];
    if (table === undefined) throw new BlixardError("INTERNAL", `the node asks for ${name}, which is not declared`);
    await using node = context.node.inProject(project);
    const { content } = table.declaration;
    try {
      if (content.case === "image") {
        const importedDigest = await stageImage({ ...context, node }, name, content.value, plan.appliedFrom);
        staged.set(qualifiedName(change), importedDigest);
        tables[index] = { ...table, declaration: { ...table.declaration, importedDigest } };
        continue;
      }
      const draft = vmDraftOf(table.values);
      const imageDigest = staged.get(qualifiedName({ project, name: draft.image ?? "" }));
      await saveTemplate({ ...context, node }, { name, draft, imageDigest }, plan.appliedFrom);
    } catch (error) {
      throw inFile(files, index, error);
    }
    done.push({ ...change, done: true });
    await printChanges(context, [change]);
  }
  return { tables, done };
}

/** Resolves with the digest of the version. */
async function stageImage(
  context: CommandContext,
  name: string,
  source: ImageSource,
  appliedFrom: string,
): Promise<string> {
  const { image } = await sendImage(context, {
    name,
    image: await findSource(context, name, source),
    digest: source.digest,
    registry: { authFile: undefined, plainHttp: source.plainHttp },
    appliedFrom,
    isStaged: true,
    operationId: context.io.randomHex(16),
  });
  return image?.digest ?? "";
}

async function saveTemplate(
  context: CommandContext,
  { name, draft, imageDigest }: Pick<SourceVm, "name" | "draft" | "imageDigest">,
  appliedFrom: string,
): Promise<void> {
  const templates = context.node.client(TemplateService);
  const source = { name, draft, imageDigest, after: draft.readyCommand, operationId: undefined, timeoutMs: undefined };
  await withSourceVm(context, source, (vm, operationId) =>
    waitForAnswer(context, name, (call) =>
      templates.createTemplate({ name, vm, operationId, appliedFrom, fromImage: true }, call),
    ),
  );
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
