/** `blixard vm export` */
import { stat } from "node:fs/promises";
import { resolve } from "node:path";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { anyText, defineCommand, flag, repeated } from "../../../command.ts";
import { nodeOptions, vmArgument } from "../../../node-options.ts";
import { isStandardOutput, openOutputFile, type OutputFile } from "../../../output/output-file.ts";
import { createProgress } from "../../../output/progress.ts";
import { printable } from "../../../output/text.ts";
import { usageError } from "../../../usage-error.ts";

interface Output {
  readonly disk: string;
  readonly file: string;
  readonly target: OutputFile;
  readonly sizeBytes: number;
  writtenBytes: number;
}

export const vmExport = defineCommand({
  summary: "Saves the disks of a VM as qcow2 files on this machine.",
  description:
    "All disks are from one moment, and the guest keeps running. The files are plain qcow2 without a backing file, for any hypervisor. They appear when all of them are complete. A pipe or a device, such as /dev/stdout, takes one disk.",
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
    const pathOf = (file: string): string => resolve(io.workingDirectory, file);
    const kind = await requireFree(pathOf(first), first, force);
    await using cleanUp = new AsyncDisposableStack();

    async function begin(disk: string, sizeBytes: number): Promise<void> {
      // The node chooses this part of a path.
      if (!/^[a-z0-9-]+$/.test(disk)) throw new BlixardError("INTERNAL", "the node has sent an invalid name of a disk");
      const file = outputs.length === 0 ? first : `${first.replace(/\.qcow2$/, "")}-${disk}.qcow2`;
      if (outputs.length > 0 && kind !== "file")
        usageError(`${first} takes only one disk, and ${vm} has several`, "Choose one with --disk.");
      await requireFree(pathOf(file), file, force);
      const target = cleanUp.use(
        await openOutputFile(pathOf(file), { stdout: io.stdout, signal: io.interrupted, mode: 0o600 }),
      );
      outputs.push({ disk, file, target, sizeBytes, writtenBytes: 0 });
    }

    const progress = cleanUp.use(createProgress(io, vm));
    const call = cleanUp.adopt(new AbortController(), (each) => each.abort());
    const options = { signal: AbortSignal.any([signal, call.signal]), timeoutMs: 0 };
    progress.update("preparing", "");
    for await (const { message } of exportVm({ vm, disks }, options)) {
      if (message.case === "disk") await begin(message.value.name, Number(message.value.sizeBytes));
      const output = outputs.at(-1);
      if (message.case !== "data" || output === undefined) continue;
      await output.target.write(message.value);
      output.writtenBytes += message.value.length;
      const percent = `${Math.floor((100 * output.writtenBytes) / output.sizeBytes)}% of `;
      progress.update(
        "saving",
        `${output.disk}: ${io.stderr.isTerminal ? percent : ""}${approximateSize(output.sizeBytes)}`,
      );
    }
    if (outputs.length === 0 || outputs.some(({ writtenBytes, sizeBytes }) => writtenBytes !== sizeBytes))
      throw new BlixardError("BACKUP_INTERRUPTED", "the node has not sent all data", { hint: "Try again." });
    for (const { target } of outputs) await target.finish();
    await cleanUp.disposeAsync();
    if (kind === "stdout") return;
    if (printer.format !== "table")
      return printer.json({
        files: outputs.map(({ disk, file, sizeBytes }) => ({ disk, file, sizeBytes: String(sizeBytes) })),
      });
    return printer.lines(
      outputs.map(({ disk, file, sizeBytes }) => printable(`${file}: disk ${disk}, ${approximateSize(sizeBytes)}`)),
    );
  },
});

/** Resolves with what the path leads to. @throws BlixardError USAGE if data would be lost */
async function requireFree(path: string, file: string, mayReplace: boolean): Promise<"file" | "stdout" | "device"> {
  if (await isStandardOutput(path)) return "stdout";
  const existing = await stat(path).catch(() => undefined);
  if (existing === undefined) return "file";
  if (existing.isDirectory()) usageError(`${file} is a folder`, "Give the path of a file.");
  if (!mayReplace && (existing.isFile() || existing.isBlockDevice()))
    usageError(`${file} already exists`, "Give another file, or add --force.");
  return existing.isFile() ? "file" : "device";
}
