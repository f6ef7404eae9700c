/** Converts positions in a VM's serial log between model and messages. */

/** For everything that has a position. */
export function logPositionToMessage<T extends { readonly epoch: number; readonly offset: number }>(value: T) {
  return { ...value, epoch: BigInt(value.epoch), offset: BigInt(value.offset) };
}

export function logPositionFromMessage({ epoch, offset }: { readonly epoch: bigint; readonly offset: bigint }) {
  return { epoch: Number(epoch), offset: Number(offset) };
}
