/**
 * Applies layers to a tree in memory. No path or link of a layer reaches the host, because nothing is unpacked. Pure.
 * Source: "Applying changesets" in the OCI image specification 1.1.
 */
import { posix } from "node:path";
import { invalidOciImage } from "#model/image/oci-errors.ts";
import type { FileFacts, LayerEntry } from "./layer-index.ts";

/** One name in a folder. Hard links are names with the same `facts`. */
export interface TreeNode {
  facts: FileFacts;
  /** Only folders have children. */
  readonly children: Map<string, TreeNode> | undefined;
  /** The last layer that has written it, or something below it. A whiteout removes only what earlier layers wrote. */
  layer: number;
}

export interface Folder extends TreeNode {
  readonly children: Map<string, TreeNode>;
}

const WHITEOUT = ".wh.";
const OPAQUE = ".wh..wh..opq";
/** Layers that were made on AUFS have its own files. */
const AUFS_FILES = /(?:^|\/)\.wh\.\.wh\.(?!\.opq$)/;
/** These are the limits of Linux. */
const MAXIMUM_SYMLINKS = 40;
const MAXIMUM_NAME_BYTES = 255;
const MAXIMUM_TARGET_BYTES = 4095;

/** What Docker gives a folder that no layer lists. */
export const IMPLIED_FOLDER: FileFacts = { type: "folder", mode: 0o755, uid: 0, gid: 0, modified: [0, 0] };

export const isFolder = (node: TreeNode | undefined): node is Folder => node?.children !== undefined;

/** @param layers from the lowest to the highest. @throws BlixardError IMAGE_INVALID */
export function buildTree(layers: Iterable<readonly LayerEntry[]>): Folder {
  const root: Folder = { facts: IMPLIED_FOLDER, children: new Map(), layer: 0 };
  for (const entries of layers) applyLayer(root, entries);
  return root;
}

/** @throws BlixardError IMAGE_INVALID */
export function applyLayer(root: Folder, entries: readonly LayerEntry[]): void {
  const layer = ++root.layer;
  for (const entry of entries) {
    const parts = partsOf(entry.path);
    const name = parts.pop();
    // As in Docker, a layer cannot change the root itself.
    if (name === undefined || AUFS_FILES.test(entry.path)) continue;
    if (name.startsWith(WHITEOUT)) applyWhiteout(walk(root, parts, "delete"), name, layer);
    else add(root, walk(root, parts, "create") ?? root, name, entry);
  }
}

/** Follows the symbolic links before the last part of the path. */
export function findNode(root: Folder, path: string): TreeNode | undefined {
  const parts = partsOf(path);
  const name = parts.pop() ?? "";
  return walk(root, parts, "read")?.children.get(name);
}

function partsOf(path: string): string[] {
  const parts = (path.includes("..") ? posix.normalize(`/${path}`) : path).split("/");
  return parts.filter((part) => part !== "" && part !== ".");
}

/** Finds a folder, and follows symbolic links inside the tree. Only `create` makes what is missing. */
function walk(root: Folder, parts: string[], purpose: "create" | "delete" | "read"): Folder | undefined {
  const { layer } = root;
  const parents: Folder[] = [];
  let folder = root;
  let symlinks = 0;
  for (let name = parts.shift(); name !== undefined; name = parts.shift()) {
    if (name === "..") folder = parents.pop() ?? root;
    if (name === ".." || name === "." || name === "") continue;
    const node = folder.children.get(name);
    // Some builders replace a folder with a link, and then list whiteouts for what the folder had.
    if (node?.facts.type === "symlink" && !(purpose === "delete" && node.layer === layer)) {
      if (++symlinks > MAXIMUM_SYMLINKS) throw invalidOciImage("a layer has a path with a loop of symbolic links");
      const { target = "" } = node.facts;
      if (target.startsWith("/")) {
        folder = root;
        parents.length = 0;
      }
      parts.unshift(...target.split("/"));
      continue;
    }
    if (!isFolder(node) && purpose !== "create") return undefined;
    const next = isFolder(node) ? node : { facts: IMPLIED_FOLDER, children: new Map<string, TreeNode>(), layer };
    if (next !== node) link(folder, name, next);
    if (purpose === "create") next.layer = layer;
    parents.push(folder);
    folder = next;
  }
  return folder;
}

function add(root: Folder, folder: Folder, name: string, entry: LayerEntry): void {
  const { layer } = root;
  const { type, target = "", path } = entry;
  if (type === "symlink" && (target === "" || target.length > MAXIMUM_TARGET_BYTES || target.includes("\0"))) {
    throw invalidOciImage(`the symbolic link ${show(path)} has no valid target`);
  }
  const facts = type === "hardlink" ? findNode(root, target)?.facts : entry;
  if (facts === undefined || (type === "hardlink" && facts.type === "folder")) {
    throw invalidOciImage(`the hard link ${show(path)} names no file of the image`);
  }
  // A folder that replaces a folder keeps its content.
  const children = type === "folder" ? (folder.children.get(name)?.children ?? new Map<string, TreeNode>()) : undefined;
  link(folder, name, { facts, children, layer });
}

function link(folder: Folder, name: string, node: TreeNode): void {
  if (name.length > MAXIMUM_NAME_BYTES || name.includes("\0")) {
    throw invalidOciImage(`${show(name)} is not a valid name for a file`);
  }
  folder.children.set(name, node);
}

function applyWhiteout(folder: Folder | undefined, name: string, layer: number): void {
  if (folder === undefined) return;
  const names = name === OPAQUE ? [...folder.children.keys()] : [name.slice(WHITEOUT.length)];
  const pending = names.map((each) => ({ parent: folder, name: each }));
  // The loop also visits the entries that it adds.
  for (const { parent, name: hidden } of pending) {
    const node = parent.children.get(hidden);
    if (node?.layer !== layer) parent.children.delete(hidden);
    else if (isFolder(node)) for (const child of node.children.keys()) pending.push({ parent: node, name: child });
  }
}

const MAXIMUM_SHOWN_LENGTH = 200;

export function show(path: string): string {
  return JSON.stringify(Buffer.from(path, "latin1").toString().slice(0, MAXIMUM_SHOWN_LENGTH));
}
