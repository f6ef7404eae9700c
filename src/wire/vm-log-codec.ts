/** Converts positions in a VM's serial log between model and messages. */
import { invalid } from "#model/names.ts";

/** For everything that has a position. */
export function logPositionToMessage<T extends { readonly epoch: number; readonly offset: number }>(value: T) {
  return { ...value, epoch: BigInt(value.epoch), offset: BigInt(value.offset) };
}

/** @throws BlixardError INVALID_ARGUMENT if a number would be rounded */
export function logPositionFromMessage({ epoch, offset }: { readonly epoch: bigint; readonly offset: bigint }) {
  const position = { epoch: Number(epoch), offset: Number(offset) };
  if (Number.isSafeInteger(position.epoch) && Number.isSafeInteger(position.offset)) return position;
  throw invalid("position", "no log has such a position", "Use the position from an earlier response.");
}
