/** A guest may have taken over its QEMU and written anything into the files of its disks, so qemu-img is confined like it. */
import { BlixardError } from "#base/errors.ts";
import { parseJson } from "#base/json.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { runCommand, type RunResult } from "#process/run.ts";
import { hostFailureOf, messageOf } from "#process/tool-failure.ts";
import type { Confinement } from "#runtime/qemu/host/confinement.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";
import { imageInfo, unreadable } from "#runtime/qemu/monitor/qmp-query.ts";
import { diskTables } from "#runtime/qemu/plan/disk-arguments.ts";
import { diskFileName } from "./vm-disks.ts";

export interface VmFiles {
  readonly vmId: string;
  readonly directory: VmDirectory;
  readonly host: { readonly confinement: Confinement; readonly tools: FindToolOptions };
}

/** The work grows with the data on the disk. */
const TIMEOUT_MS = 10 * 60_000;

/** @throws BlixardError TOOL_MISSING, and as `hostFailureOf`. Any other exit code is about the file */
export async function runQemuImg(
  { vmId, directory, host: { confinement, tools } }: VmFiles,
  args: readonly string[],
  filename: string,
  lastArgs: readonly string[] = [],
): Promise<RunResult> {
  const program = findTool("qemu-img", tools);
  // Never open the backing file that the header of the disk names.
  const node = { driver: "qcow2", file: { driver: "file", filename }, backing: null, ...diskTables };
  const result = await runCommand({
    ...confinement.confine(vmId, program, { folder: directory.guest }),
    args: [...args, `json:${JSON.stringify(node)}`, ...lastArgs],
    timeoutMs: TIMEOUT_MS,
  });
  const failure = hostFailureOf("qemu-img", result);
  if (failure !== undefined) throw failure;
  return result;
}

/** @param disk its name. @returns the output. @throws BlixardError TOOL_FAILED, and as `runQemuImg` */
export async function qemuImgOnDisk(
  files: VmFiles,
  args: readonly string[],
  disk: string,
  lastArgs: readonly string[] = [],
): Promise<string> {
  const result = await runQemuImg(files, args, diskFileName(disk), lastArgs);
  if (result.code === 0) return result.stdout;
  throw new BlixardError("TOOL_FAILED", `disk ${disk}: ${messageOf("qemu-img", result)}`);
}

/** Size of a disk that nobody uses, and the tags of its snapshots. */
export async function inspectDisk(files: VmFiles, disk: string): Promise<{ sizeBytes: number; tags: string[] }> {
  const text = await qemuImgOnDisk(files, ["info", "--output=json"], disk);
  const info = parseJson(imageInfo, text, (problem) => unreadable("qemu-img info", problem));
  return { sizeBytes: info["virtual-size"] ?? 0, tags: (info.snapshots ?? []).map(({ name }) => name) };
}
