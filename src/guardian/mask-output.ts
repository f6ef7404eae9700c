/** Removes a guest's secrets and credentials from its output, before any of it is written to a file. */
import type { Clock } from "#base/clock.ts";
import { atMost } from "#base/waiting.ts";
import { LONGEST_PIECE_BYTES, type SecretMask } from "#model/secret/secret-mask.ts";
import { matchObject } from "./json-object.ts";

/** So few bytes often look like the beginning of a secret by chance, for example the echo of a key. */
const HARMLESS_BYTES = 3;
const HARMLESS_WAIT_MS = 500;

/** A block may end within a secret, so bytes that look like the beginning of one wait for the next block. */
export async function* maskConsole(
  blocks: AsyncIterable<Buffer>,
  mask: SecretMask,
  clock: Clock,
): AsyncGenerator<Buffer> {
  const source = blocks[Symbol.asyncIterator]();
  /** It has the waiting bytes, and before them enough for a secret that reaches into them. */
  let recent = Buffer.alloc(0);
  let waiting = 0;
  for (;;) {
    const next = source.next();
    if (waiting > 0 && waiting <= HARMLESS_BYTES && (await atMost(clock, HARMLESS_WAIT_MS, next))?.done !== false) {
      yield mask.apply(recent).subarray(-waiting);
      waiting = 0;
    }
    const { done, value: block } = await next;
    if (done === true) break;
    // A mask only grows, so nothing waits while it is empty.
    if (mask.isEmpty) {
      yield block;
      continue;
    }
    const unsent = waiting + block.length;
    recent = Buffer.concat([recent.subarray(-2 * LONGEST_PIECE_BYTES), block]);
    waiting = Math.min(unsent, mask.unfinishedBytes(recent));
    if (unsent > waiting) yield mask.apply(recent).subarray(-unsent, recent.length - waiting);
  }
  if (waiting > 0) yield Buffer.alloc(waiting, "*");
}

/**
 * The agent's channel also carries files and telemetry, in which a secret may be cut or compressed. The cause of an exit
 * needs only the JSON lines at the end.
 */
export function maskChannelTail(tail: string, mask: SecretMask): string {
  const lines = tail.split("\n");
  const lastOther = lines.findLastIndex((line) => line !== "" && matchObject(line) === undefined);
  return mask.applyToText(lines.slice(lastOther + 1).join("\n"));
}
