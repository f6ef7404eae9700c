/** Registers and lists images and templates. */
import { BlixardError, errorCodes } from "#base/errors.ts";
import type { ImportedImage } from "#image/image-importer.ts";
import { type Principal, type ProjectSelection, selectProjects } from "#model/access/principal.ts";
import { type ImageManifest, titleOfImage } from "#model/image/image.ts";
import { qualifiedName, SHARED } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { outlastStoreTrouble } from "#store/kv/store-trouble.ts";
import { imageUsersOf } from "#store/cache/find.ts";
import { needsNodeKernel, requireNodeKernels } from "#model/image/guest-runtime.ts";
import type { ServerPorts } from "../ports.ts";

/** Maximum time until a write with an unknown outcome is visible in the store. */
const UNKNOWN_OUTCOME_MS = 60_000;
/** The upload may have taken an hour, so it is not given up while the servers change or elect a leader. */
const STORE_PATIENCE_MS = 30_000;
/** Maximum number of VMs in the response, because an image may have very many. */
const MAXIMUM_USERS = 100;

/**
 * Writes the manifest of stored content to the store. The content is kept if the manifest is, or may be, written.
 * @param write continues when the caller leaves: nobody would know whether a cancelled write has happened, and the
 * content of an image could be removed
 */
export async function registerImage<T>(
  imported: ImportedImage,
  { clock, cache }: Pick<ServerPorts, "clock" | "cache">,
  write: () => Promise<T>,
): Promise<T> {
  let releaseAfterMs = 0;
  try {
    const { manifest } = imported;
    if (needsNodeKernel(manifest)) requireNodeKernels(cache.snapshot().nodes(), titleOfImage(manifest.name));
    return await outlastStoreTrouble({ clock, limitMs: STORE_PATIENCE_MS }, write);
  } catch (error) {
    if (mayHaveHappened(error)) releaseAfterMs = UNKNOWN_OUTCOME_MS;
    else await imported.discard();
    throw error;
  } finally {
    const release = (): void => imported[Symbol.dispose]();
    clock.delay(releaseAfterMs).then(release, release);
  }
}

/** The manifest may exist now or later, so the chunks must not be deleted. */
function mayHaveHappened(error: unknown): boolean {
  return !(error instanceof BlixardError) || errorCodes[error.code].fault === "system";
}

/** An image as one caller sees it. */
export interface ShownImage {
  readonly image: ImageManifest;
  /** It is shared, or there is a shared copy of it. */
  readonly shared: boolean;
  /** Names of VMs. Those of other projects are qualified. */
  readonly usedBy: readonly string[];
}

/** Of the VMs that use a shared image, only those of the selected projects are shown. */
export function showImage(
  view: StoreView,
  image: ImageManifest,
  principal: Principal,
  selection: ProjectSelection,
): ShownImage {
  const isSelected = selectProjects(principal, selection);
  const isQualified = selection.allProjects && image.project === SHARED;
  const usedBy = imageUsersOf(view, qualifiedName(image))
    .filter(({ project }) => isSelected(project))
    .map((user) => `${user.kind === "vm" ? "" : `${user.kind} `}${isQualified ? qualifiedName(user) : user.name}`)
    .take(MAXIMUM_USERS);
  const shared = view.images.get(qualifiedName({ ...image, project: SHARED }))?.value.digest === image.digest;
  return { image, shared, usedBy: usedBy.toArray().toSorted() };
}

/** Returns the images of the selected projects, and the shared ones that the project's own do not hide. */
export function selectImages(
  view: StoreView,
  principal: Principal,
  selection: ProjectSelection,
): readonly ImageManifest[] {
  const isSelected = selectProjects(principal, selection);
  const isHidden = (name: string): boolean =>
    !selection.allProjects && view.images.has(qualifiedName({ ...selection, name }));
  return [...view.images.values()]
    .map(({ value }) => value)
    .filter(({ project, name }) => (project === SHARED ? !isHidden(name) : isSelected(project)));
}
