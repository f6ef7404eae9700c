/** `blixard cluster snapshot` */
import { randomUUID } from "node:crypto";
import { open, realpath, rename, rm, stat } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { isDiskFull } from "#base/system-error.ts";
import { defineCommand } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { nodeOptions } from "../../node-options.ts";
import { createProgress } from "../../output/progress.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";

export const clusterSnapshot = defineCommand({
  description:
    "A snapshot contains the records of VMs, images, nodes and users. It does not contain the disks of VMs or the content of images. It contains the cluster's private keys: protect the file like a password.",
  arguments: {
    file: { description: "File to write, or `-` for standard output. An existing file is replaced.", complete: "file" },
  },
  options: nodeOptions,
  examples: [
    {
      command: "blixard cluster snapshot blixard.snapshot",
      explanation: "Save a snapshot that `blixard cluster recover --snapshot` can restore",
    },
    {
      command: "blixard cluster snapshot - | gpg --encrypt --recipient ops >blixard.snapshot.gpg",
      explanation: "Encrypt a snapshot without storing it first",
    },
  ],
  run: async (context, { file }) => {
    if (file === "-") return writeToStandardOutput(context);
    const { node, io, printer, signal } = context;
    const target = await findTarget(file);
    const cluster = await node.client(ClusterService);
    // Several nodes may save to the same shared folder at the same time.
    const temporary = `${target}.${randomUUID()}.partial`;
    let bytes = 0;
    try {
      using progress = createProgress(io, file);
      await using output = await open(temporary, "w", 0o600).catch((cause: unknown) => {
        if (isDiskFull(cause)) throw cause;
        const hint = `Check that ${dirname(resolve(target))} is a folder to which you may write.`;
        throw new BlixardError("FILE_UNUSABLE", `${file} cannot be written`, { cause, hint });
      });
      for await (const { data } of cluster.saveSnapshot({}, { signal, timeoutMs: 0 })) {
        // `write` could write less without an error when the disk is nearly full.
        await output.appendFile(data);
        bytes += data.length;
        if (io.stderr.isTerminal) progress.update("saving", approximateSize(bytes));
      }
      await output.sync();
      await rename(temporary, target);
    } catch (error) {
      await rm(temporary, { force: true });
      throw error;
    }
    if (printer.format === "table") await printer.lines([printable(`${file}: ${approximateSize(bytes)}`)]);
    else await printer.json({ file, sizeBytes: String(bytes) });
  },
});

async function writeToStandardOutput({ node, io, signal }: CommandContext): Promise<void> {
  if (io.stdout.isTerminal)
    usageError("a snapshot contains private keys, so it is not shown on a terminal", "Write it to a file or a pipe.");
  const cluster = await node.client(ClusterService);
  for await (const { data } of cluster.saveSnapshot({}, { signal, timeoutMs: 0 })) await io.stdout.write(data);
}

/** Follows links, so that they stay. @throws BlixardError USAGE for a device or a pipe, which must never be replaced */
async function findTarget(file: string): Promise<string> {
  const target = await realpath(file).catch(() => file);
  const existing = await stat(target).catch(() => undefined);
  if (existing === undefined || existing.isFile()) return target;
  return usageError(`${file} is not a regular file`, "Give the path of a new file, or of an older snapshot.");
}
