/** Checks that one file of an import has exactly the announced size and checksums. */
import { createHash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import type { ByteReader } from "../formats/byte-reader.ts";
import type { AnnouncedFile, ExpectedSum } from "../image-header.ts";

/** @throws BlixardError IMAGE_INVALID if there are fewer bytes than announced, or if a checksum differs at the end */
export async function* readAnnounced(reader: ByteReader, file: AnnouncedFile): AsyncGenerator<Uint8Array, void> {
  const sums = file.sums.map((expected) => ({ expected, actual: createHash(expected.algorithm) }));
  for (let remaining = file.sizeBytes; remaining > 0;) {
    const piece = await reader.read(remaining);
    if (piece === undefined) {
      throw new BlixardError(
        "IMAGE_INVALID",
        `the ${file.role} ended after ${approximateSize(file.sizeBytes - remaining)} of ${approximateSize(file.sizeBytes)}`,
        { hint: "Announce each file's exact size, and do not change the files while they are sent." },
      );
    }
    for (const { actual } of sums) actual.update(piece);
    remaining -= piece.length;
    yield piece;
  }
  for (const { expected, actual } of sums) requireEqual(file, expected, actual.digest("hex"));
}

function requireEqual({ role }: AnnouncedFile, { algorithm, hex }: ExpectedSum, actual: string): void {
  if (actual === hex) return;
  throw new BlixardError("IMAGE_INVALID", `the ${role} has the ${algorithm} checksum ${actual}, not ${hex}`, {
    hint: "Download it again, and check that the checksum belongs to this file and version.",
  });
}
