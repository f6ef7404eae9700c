/** `blixard cluster recover` and `snapshot` */
import { randomUUID } from "node:crypto";
import { open, realpath, rename, rm, stat } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { isDiskFull } from "#base/system-error.ts";
import { countText } from "#view/counts.ts";
import { defineCommand, flag, textOption } from "../../command.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import type { CommandContext } from "../../context.ts";
import { nodeOptions } from "../../node-options.ts";
import { createProgress } from "../../output/progress.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";

export const clusterRecover = defineCommand({
  summary: "Recovers a cluster that has lost its quorum, or restores a snapshot.",
  description:
    "Use this when most servers are lost for good. The cluster starts again with this node as its only server. Stop the node first, and choose the server with the most recent data: changes that only the lost servers had are gone. Keep the other servers stopped meanwhile; they start empty when they return. The old data is kept next to the new data.",
  options: {
    snapshot: textOption("FILE", "Restore this snapshot instead of using the node's own data.", { complete: "file" }),
    yes: flag("Perform the recovery. Without this option, the command only shows the plan."),
    ...configOptions,
  },
  examples: {
    "Show the plan": "blixard cluster recover",
    "Recover from this server's data": "blixard cluster recover --yes",
    "Restore a snapshot, on this machine or a new one": "blixard cluster recover --snapshot blixard.snapshot --yes",
  },
  run: async ({ io, printer, signal }, _arguments, options) => {
    const { config } = await loadNodeConfig(options, io);
    const { inspectSnapshot, recoverCluster } = await import("#daemon/recover-cluster.ts");
    const { snapshot: snapshotFile, yes } = options;
    const { dataDir } = config.node;
    const say = (line: string): Promise<void> => io.stdout.write(`${printable(line)}\n`);
    if (!yes) {
      const snapshot = snapshotFile === undefined ? undefined : await inspectSnapshot(snapshotFile);
      const source =
        snapshot === undefined
          ? "what this server knows"
          : `the snapshot of ${snapshot.clusterName} of ${new Date(snapshot.createTimeMs).toISOString()} (${snapshot.entryCount} records)`;
      await say(`The cluster would restart with only the node in ${dataDir}, from ${source}.`);
      await say("Later changes would be lost. Other servers would start empty. The data from before would be kept.");
      usageError("nothing was changed", "To perform the recovery, repeat the command with --yes.");
    }
    const onMessage = (message: string): void => void printer.note(message).catch(() => undefined);
    const { name, vmCount, oldDataPath } = await recoverCluster({ config, snapshotFile, signal, onMessage });
    await say(
      `Cluster ${name} is recovered in ${dataDir}, with ${countText(vmCount, "VM")}. Start this node now, then the others.`,
    );
    if (oldDataPath !== undefined) await say(`The data from before is in ${oldDataPath}.`);
  },
});

export const clusterSnapshot = defineCommand({
  summary: "Saves the cluster's state to a file.",
  description:
    "A snapshot contains the records of VMs, images, nodes and users. It does not contain the disks of VMs or the content of images. It contains the cluster's private keys: protect the file like a password.",
  arguments: {
    file: { description: "File to write, or `-` for standard output. An existing file is replaced.", complete: "file" },
  },
  options: nodeOptions,
  examples: {
    "Save a snapshot that `blixard cluster recover --snapshot` can restore":
      "blixard cluster snapshot blixard.snapshot",
    "Encrypt a snapshot without storing it first":
      "blixard cluster snapshot - | gpg --encrypt --recipient ops >blixard.snapshot.gpg",
  },
  run: async (context, { file }) => {
    if (file === "-") return writeToStandardOutput(context);
    const { node, io, printer } = context;
    const target = await findTarget(file);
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
      for await (const { data } of node.client(ClusterService).saveSnapshot({}, { timeoutMs: 0 })) {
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

async function writeToStandardOutput({ node, io }: CommandContext): Promise<void> {
  if (io.stdout.isTerminal)
    usageError("a snapshot contains private keys, so it is not shown on a terminal", "Write it to a file or a pipe.");
  const cluster = node.client(ClusterService);
  for await (const { data } of cluster.saveSnapshot({}, { timeoutMs: 0 })) await io.stdout.write(data);
}

/** Follows links, so that they stay. @throws BlixardError USAGE for a device or a pipe, which must never be replaced */
async function findTarget(file: string): Promise<string> {
  const target = await realpath(file).catch(() => file);
  const existing = await stat(target).catch(() => undefined);
  if (existing === undefined || existing.isFile()) return target;
  return usageError(`${file} is not a regular file`, "Give the path of a new file, or of an older snapshot.");
}
