/** Recognizes container images that were saved to one file, by `skopeo copy`, `docker save` or `podman save`. Pure. */
import { TAR_BLOCK_BYTES } from "#base/tar-header.ts";

/** `isOciArchive` looks at this many bytes. */
export const OCI_ARCHIVE_BYTES = 8192;

/**
 * The first files in both layouts: `blobs/…` and `index.json`, or `manifest.json` beside files that are named by a
 * checksum. Tools that build images without Docker begin with `sha256:…` (crane, ko, kaniko) or with a compressed layer
 * (Jib). A manifest can give layers and the config any names, such as `layer.tar` and `config.json`.
 */
const FIRST_FILES =
  /^(?:\.\/)?(?:blobs\/|index\.json$|oci-layout$|manifest\.json$|repositories$|config\.json$|sha256:[0-9a-f]{64}$|[0-9a-f]{64}(?:\.json$|\/)|.*\.tar(?:\.gz|\.zst)?$)/;

/** Folders and small files may come first, so each entry counts that begins in this start of the file. */
export function isOciArchive(start: Buffer): boolean {
  for (let offset = 0; start.toString("latin1", offset + 257, offset + 262) === "ustar"; offset += TAR_BLOCK_BYTES) {
    const name = start.toString("latin1", offset, offset + 100).replace(/\0.*$/s, "");
    const type = start.toString("latin1", offset + 156, offset + 157);
    if (type !== "x" && type !== "g" && FIRST_FILES.test(name)) return true;
    const sizeBytes = Number.parseInt(start.toString("latin1", offset + 124, offset + 135), 8) || 0;
    offset += Math.ceil(sizeBytes / TAR_BLOCK_BYTES) * TAR_BLOCK_BYTES;
  }
  return false;
}
