/** Converts the path and the target of a `FileEntry`, which may not be UTF-8 (`base/file-names.ts`). */
import { bytesOfName, nameOfBytes } from "#base/file-names.ts";
import type { FileEntry } from "#gen/api/blixard/v1/guest_pb.ts";

type Names = Pick<FileEntry, "path" | "target">;
type WireNames = Names & Pick<FileEntry, "rawPath" | "rawTarget">;

export function namesToWire({ path, target }: Names): WireNames {
  const rawOf = (name: string): Uint8Array => (name.isWellFormed() ? new Uint8Array() : bytesOfName(name));
  return { path: path.toWellFormed(), target: target.toWellFormed(), rawPath: rawOf(path), rawTarget: rawOf(target) };
}

export function namesFromWire({ path, target, rawPath, rawTarget }: WireNames): Names {
  return {
    path: rawPath.length === 0 ? path : nameOfBytes(rawPath),
    target: rawTarget.length === 0 ? target : nameOfBytes(rawTarget),
  };
}
