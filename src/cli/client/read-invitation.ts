/** Reads `TOKEN@HOST:PORT` from an argument, or from `@FILE`, because other users of this machine can see arguments. */
import { open } from "node:fs/promises";
import { resolve } from "node:path";
import { messageOf } from "#base/errors.ts";
import { usageError } from "../usage-error.ts";

const MAXIMUM_BYTES = 4096;

/** @throws BlixardError INVALID_ARGUMENT if the file cannot be read */
export async function readInvitation(argument: string, workingDirectory: string): Promise<string> {
  if (!argument.startsWith("@")) return argument;
  const path = resolve(workingDirectory, argument.slice(1));
  try {
    await using file = await open(path);
    const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(MAXIMUM_BYTES) });
    return buffer.toString("utf8", 0, bytesRead).trim();
  } catch (error) {
    return usageError(
      `the token file ${path} cannot be read: ${messageOf(error)}`,
      "Give a file that contains TOKEN@HOST:PORT, as it was printed.",
    );
  }
}
