/** Gives a file that replaces another one the extended attributes of that, such as its ACL. Node.js has no calls for them. */
import type { FileHandle } from "node:fs/promises";
import { succeeds } from "#base/waiting.ts";
import { spawnProcess } from "#process/spawn.ts";

/**
 * Call it while the new file is empty: it may be setuid for a moment, and a write takes capabilities away again. Its mode
 * is 0600 afterwards. Without GNU's cp, it gets no attributes.
 */
export async function copyAttributes(opening: Promise<FileHandle>, to: FileHandle): Promise<void> {
  await using from = await opening.catch(() => undefined);
  if (from === undefined) return;
  const args = ["--attributes-only", "--preserve=mode,xattr", "/dev/fd/3", "/dev/fd/4"];
  await succeeds(spawnProcess({ command: "/bin/cp", args, extra: [from.fd, to.fd] }).then(({ exited }) => exited));
  // Some file systems have no modes.
  await succeeds(to.chmod(0o600));
}
