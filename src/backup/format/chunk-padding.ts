/**
 * Pads each stored chunk to one of few sizes, so that its size alone shows a truncation. A backup can then trust a chunk
 * without downloading it, compressing it again, or keeping an index of sizes. Pure.
 */

/** A prime, so that the loss of whole blocks changes the remainder. One in 1,021 random lengths is not noticed. */
const STEP_BYTES = 1021;
/** No multiple of 4 KiB up to the size of a chunk has this remainder. File systems cut files at such lengths. */
const REMAINDER_BYTES = 1009;
/** Every decoder of Zstandard ignores a skippable frame (RFC 8878, section 3.1.2). */
const SKIPPABLE_MAGIC = 0x184d2a50;
const HEADER_BYTES = 8;

export function isPaddedSize(sizeBytes: number): boolean {
  return sizeBytes % STEP_BYTES === REMAINDER_BYTES;
}

/** Returns the frame that follows the compressed content. @param sizeBytes of the object without it */
export function paddingFor(sizeBytes: number): Buffer {
  const zeroBytes = (STEP_BYTES + REMAINDER_BYTES - ((sizeBytes + HEADER_BYTES) % STEP_BYTES)) % STEP_BYTES;
  const frame = Buffer.alloc(HEADER_BYTES + zeroBytes);
  frame.writeUInt32LE(SKIPPABLE_MAGIC, 0);
  frame.writeUInt32LE(zeroBytes, 4);
  return frame;
}
