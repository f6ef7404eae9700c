/** `blixard vm export` */
import { randomUUID } from "node:crypto";
import { type FileHandle, lstat, open, rename, rm } from "node:fs/promises";
import { resolve } from "node:path";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { isDiskFull } from "#base/system-error.ts";
import { anyText, defineCommand, flag, repeated } from "../../../command.ts";
import { nodeOptions, vmArgument } from "../../../node-options.ts";
import { createProgress } from "../../../output/progress.ts";
import { printable } from "../../../output/text.ts";
import { usageError } from "../../../usage-error.ts";

interface Output {
  readonly disk: string;
  readonly file: string;
  readonly path: string;
  readonly partial: string;
  readonly handle: FileHandle;
  readonly sizeBytes: number;
  writtenBytes: number;
}

export const vmExport = defineCommand({
  summary: "Saves the disks of a VM as qcow2 files on this machine.",
  description:
    "All disks are from one moment, and the guest keeps running. The files are plain qcow2 without a backing file, for any hypervisor. They appear when all of them are complete.",
  arguments: {
    vm: vmArgument,
    file: {
      description: "File for the first disk (default: VM.qcow2). Other disks add their names, as in db-data.qcow2.",
      optional: true,
      complete: "file",
    },
  },
  options: {
    disk: repeated("NAME", "Export only this disk or volume. The root disk is named root.", anyText),
    force: flag("Replace files that exist.", { short: "f" }),
    ...nodeOptions,
  },
  examples: {
    "Save all disks of a VM in this folder": "blixard vm export db",
    "Save one volume": "blixard vm export db data.qcow2 --disk pgdata",
  },
  async run({ node, io, printer, signal }, { vm, file: first = `${vm}.qcow2` }, { disk: disks, force }) {
    const { exportVm } = node.client(BackupService);
    const outputs: Output[] = [];
    await using cleanUp = new AsyncDisposableStack();

    async function begin(disk: string, sizeBytes: number): Promise<void> {
      // The node chooses this part of a path.
      if (!/^[a-z0-9-]+$/.test(disk)) throw new BlixardError("INTERNAL", "the node has sent an invalid name of a disk");
      const file = outputs.length === 0 ? first : `${first.replace(/\.qcow2$/, "")}-${disk}.qcow2`;
      const path = await requireFree(io.workingDirectory, file, force);
      const partial = `${path}.${randomUUID()}.partial`;
      const handle = await open(partial, "wx", 0o600).catch((cause: unknown) => {
        const hint = "Check that its folder exists, and that you may write to it.";
        throw isDiskFull(cause)
          ? cause
          : new BlixardError("FILE_UNUSABLE", `${file} cannot be written`, { cause, hint });
      });
      cleanUp.defer(() => rm(partial, { force: true }));
      outputs.push({ disk, file, path, partial, handle: cleanUp.use(handle), sizeBytes, writtenBytes: 0 });
    }

    await requireFree(io.workingDirectory, first, force);
    const progress = cleanUp.use(createProgress(io, vm));
    const call = cleanUp.adopt(new AbortController(), (each) => each.abort());
    const options = { signal: AbortSignal.any([signal, call.signal]), timeoutMs: 0 };
    progress.update("preparing", "");
    for await (const { message } of exportVm({ vm, disks }, options)) {
      if (message.case === "disk") await begin(message.value.name, Number(message.value.sizeBytes));
      const output = outputs.at(-1);
      if (message.case !== "data" || output === undefined) continue;
      // `write` could write less without an error when the disk is nearly full.
      await output.handle.appendFile(message.value);
      output.writtenBytes += message.value.length;
      const percent = `${Math.floor((100 * output.writtenBytes) / output.sizeBytes)}% of `;
      progress.update(
        "saving",
        `${output.disk}: ${io.stderr.isTerminal ? percent : ""}${approximateSize(output.sizeBytes)}`,
      );
    }
    if (outputs.length === 0 || outputs.some(({ writtenBytes, sizeBytes }) => writtenBytes !== sizeBytes))
      throw new BlixardError("BACKUP_INTERRUPTED", "the node has not sent all data", { hint: "Try again." });
    for (const { handle } of outputs) await handle.sync();
    for (const { partial, path } of outputs) await rename(partial, path);
    await cleanUp.disposeAsync();
    if (printer.format !== "table")
      return printer.json({
        files: outputs.map(({ disk, file, sizeBytes }) => ({ disk, file, sizeBytes: String(sizeBytes) })),
      });
    return printer.lines(
      outputs.map(({ disk, file, sizeBytes }) => printable(`${file}: disk ${disk}, ${approximateSize(sizeBytes)}`)),
    );
  },
});

/** Resolves with its absolute path. A device, a pipe or a link is never replaced. @throws BlixardError USAGE */
async function requireFree(directory: string, file: string, mayReplace: boolean): Promise<string> {
  const path = resolve(directory, file);
  const existing = await lstat(path).catch(() => undefined);
  if (existing === undefined || (mayReplace && existing.isFile())) return path;
  return usageError(`${file} already exists`, `Give another file${existing.isFile() ? ", or add --force" : ""}.`);
}
