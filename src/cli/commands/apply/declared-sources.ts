/** The images that an apply declares, each with the version that the cluster has. */
import type { Image, ImageSource } from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { listImages } from "../../client/list-images.ts";
import type { CommandContext } from "../../context.ts";
import type { LoadedFiles, Table } from "../../file/read-file.ts";
import { isContainerImageName, withoutScheme } from "../../registry/image-name.ts";
import type { PullOptions } from "../../registry/pull-image.ts";

/** A question to a registry takes three round trips with its login, and every diff and apply asks for each image. */
export const CONCURRENT_IMAGES = 8;

export interface DeclaredSource {
  readonly table: Table;
  /** Its position among all tables. */
  readonly index: number;
  /** It is a part of the table's declaration, so a change to it is sent. */
  readonly source: ImageSource;
  readonly stored: Image | undefined;
}

/** @throws errors of the connection */
export async function listDeclaredSources(
  context: CommandContext,
  { tables }: LoadedFiles,
): Promise<readonly DeclaredSource[]> {
  const lists = new Map<string, Promise<readonly Image[]>>();
  const declared: DeclaredSource[] = [];
  for (const [index, table] of tables.entries()) {
    const { content, name, project } = table.declaration;
    if (content.case !== "image") continue;
    const images = await lists.getOrInsertComputed(project, () => listImages(context.node, project));
    declared.push({ table, index, source: content.value, stored: images.find((each) => each.name === name) });
  }
  return declared;
}

/** The image may come from the user's builder. */
export function needsChoice({ table: { values } }: DeclaredSource): boolean {
  return values["build"] !== undefined || values["pull_policy"] !== undefined;
}

export function lookUpOptions({ io, signal }: CommandContext, { plainHttp }: ImageSource): PullOptions {
  return { io, signal, authFile: undefined, plainHttp, onProgress: () => undefined };
}

/** The command ends, because it cannot know whether the cluster has what the file names. */
export function notCompared({ table, source, stored }: DeclaredSource, error: unknown): BlixardError {
  const { code, message, hint, cause } = toBlixardError(error);
  const { digest = "", disk = "" } = stored?.source ?? {};
  const pin =
    table.values["pull_policy"] !== undefined && isContainerImageName(disk)
      ? `name the image ${withoutScheme(disk).replace(/@.*/, "")}@${digest}`
      : `add digest = "${digest}"`;
  const canPin = digest !== "" && (table.values["pull_policy"] === undefined || isContainerImageName(disk));
  return new BlixardError(code, `it is unknown whether the source has changed: ${message}`, {
    cause,
    field: source.disk === "" ? "kernel" : "disk",
    hint: [hint, "Nothing was changed.", canPin && `To keep the cluster's version, ${pin}.`].filter(Boolean).join(" "),
  });
}
