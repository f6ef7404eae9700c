/** Says where a file is, in the forms by which the cluster recognises its stack. */
import { hash } from "node:crypto";
import { statSync } from "node:fs";
import { hostname } from "node:os";
import { basename, dirname, resolve } from "node:path";
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { hasControlCharacter } from "#model/names.ts";
import { findRepositoryPath } from "./repository-path.ts";

export type PlaceOfFile = Pick<
  ApplyHeader,
  "name" | "host" | "path" | "location" | "folderLocation" | "repositoryLocation"
>;

export const STANDARD_INPUT = "standard input";

export const placeOfInput: PlaceOfFile = {
  name: STANDARD_INPUT,
  host: "",
  path: "",
  location: "",
  folderLocation: "",
  repositoryLocation: "",
};

export function shortHash(text: string): string {
  return hash("sha256", text).slice(0, 12);
}

/** @param movedTo see `LoadedFiles` */
export async function findPlace(given: string, isFolder: boolean, movedTo: string | undefined): Promise<PlaceOfFile> {
  const [path, host] = [resolve(given), hostname()];
  // In another project, the file counts as another one, so that neither prunes what the other has created.
  const locate = (place: string): string =>
    shortHash(`${movedTo === undefined ? host : `${host}:${movedTo}`}:${place}`);
  const inRepository = await findRepositoryPath(path, isFolder);
  return {
    name: `${basename(path)}${isFolder ? "/" : ""}`,
    host,
    path: hasControlCharacter(path) ? "" : path,
    location: locate(path),
    folderLocation: isFolder ? "" : locate(dirname(path)),
    repositoryLocation: inRepository === undefined ? "" : shortHash(inRepository),
  };
}

/**
 * A folder keeps its inode when it is renamed or moved within its file system. A later folder may get the same number, so
 * the result is empty unless the file system also records the time of creation.
 */
export function identifyFolder(path: string): string {
  const { ino, birthtimeNs = 0n } = unlessThrown(() => statSync(path, { bigint: true })) ?? {};
  return birthtimeNs === 0n ? "" : shortHash(`${hostname()}:${ino}:${birthtimeNs}`);
}
