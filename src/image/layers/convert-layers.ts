/**
 * Turns the new layers of a container image into layer files, and writes the disk that lies on top of them and of those
 * that are stored already. It runs in the jail, in a folder with its input: see `main.ts`.
 *
 * The data of a layer has a fixed place in a qcow2 file, so a version adds only its new layers and its inodes. Stacking
 * one file system for each layer in the guest would make every boot slower with the number of layers. A VMDK file could
 * join the parts too, but QEMU then refuses live migrations.
 */
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { type BlockRange, findFreeRange, type LayerContent } from "#model/image/layer-files.ts";
import { placeOf } from "./disk-layout.ts";
import { applyLayer, buildTree, findNode, type Folder, IMPLIED_FOLDER } from "./file-tree.ts";
import { decodeIndex, encodeIndex, type LayerIndex, type Run } from "./layer-index.ts";
import { createQcow2Writer } from "./qcow2-writer.ts";
import { countLayer, createBudget, type LayerOutput, MAXIMUM_FILES, readLayer } from "./read-layer.ts";
import { writeDisk } from "./write-disk.ts";

/** Files are named relative to the folder. */
export interface LayerJob {
  /** The layers of the image, from the lowest to the highest. */
  readonly diffIds: readonly string[];
  readonly stored: readonly (BlockRange & { readonly indexFile: string })[];
  /** Each group becomes one layer file. */
  readonly groups: readonly LayerGroup[];
  readonly diskFile: string;
  /** The contents of the files in `/.blixard`, by their names. `../disk-config.ts` reads them. */
  readonly ownFiles: Readonly<Record<string, string>>;
  /** The image's `USER`. */
  readonly user: string;
  /** Limit for the files of all new layers, unpacked. */
  readonly maximumBytes: number;
}

export interface LayerGroup {
  readonly layers: readonly { readonly diffId: string; readonly archiveFile: string }[];
  readonly layerFile: string;
}

export interface LayerResult {
  /** One for each group. */
  readonly written: readonly Omit<LayerContent, "diffIds">[];
  readonly droppedAttributes: number;
}

/** Hardly any image has this share of the files that it may have. */
const UNUSUAL_SHARE = 1 / 8;

/** @throws BlixardError IMAGE_INVALID; errors of the file system */
export async function convertLayers(folder: string, job: LayerJob, maximumFiles = MAXIMUM_FILES): Promise<LayerResult> {
  const index: LayerIndex = new Map(
    job.stored.flatMap(({ indexFile }) => [...decodeIndex(readFileSync(join(folder, indexFile)))]),
  );
  const written: Omit<LayerContent, "diffIds">[] = [];
  let droppedAttributes = 0;
  const budget = createBudget(job.maximumBytes, maximumFiles);
  let counted: Promise<void> | undefined;
  const shared = {
    budget,
    onDroppedAttribute: () => void droppedAttributes++,
    // Counting unpacks all layers once more, so usual images are spared it. An image with too many files is refused
    // before it has taken gigabytes of memory and disk space.
    onEntry: () =>
      budget.files > (1 - UNUSUAL_SHARE) * maximumFiles
        ? undefined
        : (counted ??= countFiles(folder, job, maximumFiles)),
  };
  for (const group of job.groups) {
    const { own, ...content } = await writeLayerFile(folder, group, [...job.stored, ...written], shared);
    for (const [diffId, entries] of own) index.set(diffId, entries);
    written.push(content);
  }
  const root = buildTree(job.diffIds.map((diffId) => index.get(diffId) ?? []));
  requireUser(root, job.user);
  addOwnFiles(root, job.ownFiles);
  // The same image always gets the same bytes, so importing it again changes nothing.
  const uuid = hash("sha256", JSON.stringify([job.diffIds, job.ownFiles]), "buffer").subarray(0, 16);
  writeDisk(root, [...job.stored, ...written], uuid, createQcow2Writer(join(folder, job.diskFile)));
  return { written, droppedAttributes };
}

/** @throws BlixardError IMAGE_INVALID if the new layers have too many */
async function countFiles(folder: string, { groups, maximumBytes }: LayerJob, maximumFiles: number): Promise<void> {
  const budget = createBudget(maximumBytes, maximumFiles);
  for (const { archiveFile } of groups.flatMap(({ layers }) => layers))
    await countLayer(join(folder, archiveFile), budget);
}

async function writeLayerFile(
  folder: string,
  { layers, layerFile }: LayerGroup,
  taken: readonly BlockRange[],
  shared: Omit<LayerOutput, "store">,
) {
  const file = createQcow2Writer(join(folder, layerFile));
  let dataBlocks = 0;
  function store(block: Buffer): number {
    file.append(block);
    return dataBlocks++;
  }
  const own: LayerIndex = new Map();
  for (const { diffId, archiveFile } of layers) {
    own.set(diffId, await readLayer(join(folder, archiveFile), diffId, { ...shared, store }));
  }
  // The ends of the files decide their order, so each needs a place of its own.
  const blockCount = Math.max(1, dataBlocks);
  const firstBlock = findFreeRange(taken, blockCount);
  for (let block = 0; block < dataBlocks; block++) file.map(placeOf(firstBlock + block), 1 + block);
  const move = ([fileBlock, dataBlock, count]: Run): Run => [fileBlock, firstBlock + dataBlock, count];
  for (const entries of own.values()) for (const entry of entries) entry.runs &&= entry.runs.map(move);
  const trailer = await encodeIndex(own);
  file.finish(placeOf(firstBlock + blockCount - 1) + 1, trailer);
  return { own, firstBlock, blockCount, indexBytes: trailer.length };
}

/** Docker would only fail when the program starts. */
function requireUser(root: Folder, user: string): void {
  for (const [index, name] of user.split(":", 2).entries()) {
    const path = index === 0 ? "/etc/passwd" : "/etc/group";
    const list = findNode(root, path)?.facts;
    // The guest adds root. A list that is a link or very long is not read here.
    if (/^(?:\d*|root)$/.test(name) || (list !== undefined && list.text === undefined)) continue;
    if (`\n${list?.text ?? ""}`.includes(`\n${Buffer.from(name).toString("latin1")}:`)) continue;
    throw new BlixardError(
      "IMAGE_INVALID",
      `the container image has no ${JSON.stringify(name.slice(0, 64))} in ${path}`,
      {
        hint: "Its USER is not in its /etc/passwd or /etc/group. Create the user in the image, or use a number.",
      },
    );
  }
}

function addOwnFiles(root: Folder, files: LayerJob["ownFiles"]): void {
  if (root.children.has(".blixard")) {
    throw new BlixardError("IMAGE_INVALID", "the container image has a file /.blixard", {
      hint: "Remove it: Blixard needs the name.",
    });
  }
  for (const [name, content] of Object.entries(files)) {
    const text = Buffer.from(content).toString("latin1");
    applyLayer(root, [{ ...IMPLIED_FOLDER, path: `.blixard/${name}`, type: "file", mode: 0o600, text }]);
  }
  if (!root.children.has("lost+found")) applyLayer(root, [{ ...IMPLIED_FOLDER, path: "lost+found", mode: 0o700 }]);
}
