/**
 * Holds the disks of a running guest at one moment. Before the guest overwrites something, QEMU copies it to a scratch
 * file. If that fails, the view breaks and the guest's write succeeds.
 *
 *   device ─► filter (copy-before-write) ─► source ─► what the device had: the disk, or a mirror above it
 *               ▲  └─► scratch (a file, through a server of its own) ◄─ export
 *   export ─► view (snapshot-access)
 *
 * All state is in QEMU, and is found by its names. So `releaseDisks` also removes what an earlier daemon left.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause, succeeds } from "#base/waiting.ts";
import type { NbdSource } from "#model/backup/archive.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { type BlockTree, query } from "../monitor/qmp-query.ts";
import { backupFilterNode } from "../plan/disk-arguments.ts";
import type { ScratchFiles } from "./scratch-space.ts";

export interface RunningDisk {
  readonly name: string;
  /** The block node of its qcow2 file. */
  readonly node: string;
}

export interface HeldDisk extends RunningDisk {
  readonly sizeBytes: number;
  /** Path of its device in QEMU. */
  readonly device: string;
}

const scratchNode = (node: string): string => `${node}-scratch`;
/** Passes everything on. QEMU needs the node directly below the filter to stay, and a mirror may end at any time. */
const sourceNode = (node: string): string => `${node}-source`;
const viewNode = (node: string): string => `${node}-view`;
/** After this, the view breaks, and the guest's write goes on. */
const COPY_TIMEOUT_SECONDS = 20;
const EXPORT_POLL_MS = 5;
const EXPORT_POLLS = 2_000;

/** @throws BlixardError VM_STATE_CONFLICT */
export async function findDisks(execute: Execute, disks: readonly RunningDisk[]): Promise<readonly HeldDisk[]> {
  const nodes = await query(execute, "query-named-block-nodes", { flat: true });
  const devices = await query(execute, "query-blockstats");
  return disks.map(({ name, node }) => {
    const sizeBytes = nodes.find((each) => each["node-name"] === node)?.image?.["virtual-size"];
    const top = devices.find((each) => contains(each, node));
    if (sizeBytes === undefined || top?.qdev === undefined) {
      throw new BlixardError("VM_STATE_CONFLICT", `disk ${name} is not attached to the guest`);
    }
    return { name, node, sizeBytes, device: top.qdev };
  });
}

/** Adds the filters, which have no effect yet. @param scratch has a file for the node of each disk */
export async function prepareDisks(execute: Execute, disks: readonly HeldDisk[], scratch: ScratchFiles): Promise<void> {
  for (const { node } of disks) {
    // The guest's flushes need not wait for it, because it is worthless after a crash.
    const file = { ...scratch.driverOf(node), cache: { "no-flush": true } };
    await addNode(execute, scratchNode(node), { ...file, discard: "unmap" });
    // A mirror may have ended since the disk was found.
    const top = (await query(execute, "query-blockstats")).find((each) => contains(each, node));
    await addNode(execute, sourceNode(node), { driver: "raw", file: top?.["node-name"], discard: "unmap" });
    await addNode(execute, backupFilterNode(node), {
      driver: "copy-before-write",
      file: sourceNode(node),
      target: scratchNode(node),
      discard: "unmap",
      "on-cbw-error": "break-snapshot",
      "cbw-timeout": COPY_TIMEOUT_SECONDS,
    });
  }
}

async function addNode(execute: Execute, name: string, options: object): Promise<void> {
  await execute("blockdev-add", { "node-name": name, ...options });
}

function contains(tree: BlockTree | undefined, node: string): boolean {
  return tree !== undefined && (tree["node-name"] === node || contains(tree.parent, node));
}

/** This is the moment of each disk. With several disks, the guest must be halted. */
export async function holdDisks(execute: Execute, disks: readonly HeldDisk[]): Promise<void> {
  for (const { device, node } of disks) {
    await execute("qom-set", { path: device, property: "drive", value: backupFilterNode(node) });
  }
}

/** The guest's requests for a disk enter at `top` from now on, or go there from the filter of a backup. */
export async function redirectDisk(execute: Execute, node: string, top: string): Promise<void> {
  const device = (await query(execute, "query-blockstats")).find((each) => contains(each, node));
  // A volume that is halfway plugged or unplugged gets no requests.
  if (device === undefined) return;
  const source = { driver: "raw", "node-name": sourceNode(node), file: top, discard: "unmap" };
  if (device["node-name"] === backupFilterNode(node)) await execute("blockdev-reopen", { options: [source] });
  else await execute("qom-set", { path: device.qdev, property: "drive", value: top });
}

/** @param bitmap of the disk's node, which the export offers too. It must not record any more */
export async function exportDisk(
  execute: Execute,
  node: string,
  name: string,
  bitmap: string | undefined,
): Promise<Omit<NbdSource, "socketPath">> {
  const exportNode = (id: string, options: object) =>
    execute("block-export-add", { type: "nbd", id, "node-name": id, ...options });
  await addNode(execute, viewNode(node), { driver: "snapshot-access", file: backupFilterNode(node) });
  await exportNode(viewNode(node), { name, ...(bitmap === undefined ? {} : { bitmaps: [{ node, name: bitmap }] }) });
  const overwrittenExportName = `${name}/overwritten`;
  await exportNode(scratchNode(node), { name: overwrittenExportName });
  return { exportName: name, bitmap, overwrittenExportName };
}

/** Undoes as much as was done. Readers lose their connections. */
export async function releaseDisks(execute: Execute, disks: readonly RunningDisk[], clock: Clock): Promise<void> {
  const names = (await query(execute, "query-named-block-nodes", { flat: true })).map((node) => node["node-name"]);
  const remove = async (node: string): Promise<void> => {
    if (names.includes(node)) await execute("blockdev-del", { "node-name": node });
  };
  for (const { node } of disks.filter((disk) => names.includes(scratchNode(disk.node)))) {
    for (const id of [viewNode(node), scratchNode(node)]) await removeExport(execute, id, clock);
    await remove(viewNode(node));
    // A mirror below the filter may have ended meanwhile.
    const top = (await query(execute, "query-blockstats")).find((each) => each["node-name"] === backupFilterNode(node));
    if (top !== undefined)
      await execute("qom-set", { path: top.qdev, property: "drive", value: top.parent?.parent?.["node-name"] });
    await remove(backupFilterNode(node));
    await remove(sourceNode(node));
    await remove(scratchNode(node));
  }
}

async function removeExport(execute: Execute, id: string, clock: Clock): Promise<void> {
  await succeeds(execute("block-export-del", { id, mode: "hard" }));
  for (let polls = 0; (await query(execute, "query-block-exports")).some((each) => each.id === id); polls++) {
    if (polls === EXPORT_POLLS) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the export of a disk does not end");
    await pause(clock, EXPORT_POLL_MS);
  }
}
