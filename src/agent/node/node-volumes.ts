/**
 * Keeps the files of detached volumes that the leader wants on this node: copies them from other nodes, notices when one
 * has vanished, and deletes those that the leader calls obsolete. It never deletes a file for lack of a record.
 */
import type { VolumeFile } from "#gen/api/blixard/v1/volume_pb.ts";
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import { completeFilesOf, dataOf, volumeKind, type VolumeObject } from "#kinds/volume.ts";
import type { VolumeFiles } from "#runtime/volumes.ts";
import type { Logger } from "#telemetry/port.ts";
import type { ControlPlane, PeerNodes } from "../control-plane.ts";
import { changesOf, type NodeObjects } from "./node-objects.ts";

export interface NodeVolumesOptions {
  readonly nodeId: string;
  readonly objects: Pick<NodeObjects, "list" | "subscribe">;
  readonly files: VolumeFiles;
  readonly controlPlane: Pick<ControlPlane, "changeVolume">;
  readonly peerNodes: Pick<PeerNodes, "readVolume">;
  readonly clock: Clock;
  readonly logger: Logger;
}

const CONCURRENT_COPIES = 2;
const CHECK_MS = 60_000;
const RETRY = { initialMs: 200, maximumMs: 15_000 };

interface Task {
  /** Of the volume's record, as far as it concerns this node. */
  readonly key: string;
  readonly over: AbortController;
  readonly done: Promise<void>;
}

/** Ends when the signal is aborted. */
export async function followVolumeFiles(options: NodeVolumesOptions, stopped: AbortSignal): Promise<void> {
  const { nodeId, objects, files, controlPlane, peerNodes, clock, logger } = options;
  const tasks = new Map<string, Task>();
  const slots = createSlots(CONCURRENT_COPIES);
  const ownFilesOf = (volume: VolumeObject | undefined): readonly VolumeFile[] =>
    volume === undefined ? [] : dataOf(volume).files.filter((file) => file.nodeId === nodeId);

  /** @param attempt chooses among the nodes that have the file */
  async function followFile(
    volume: VolumeObject,
    own: VolumeFile,
    attempt: number,
    signal: AbortSignal,
  ): Promise<void> {
    const file = { volumeId: volume.metadata.id, version: Number(own.version) };
    if (own.state === "obsolete") await files.remove(file);
    if (own.state === "wanted" && !(await files.has(file))) {
      const sources = completeFilesOf(dataOf(volume)).filter(
        (each) => each.version === own.version && each.address !== "",
      );
      const { address } = sources[attempt % sources.length] ?? {};
      if (address === undefined) return;
      await slots.run(signal, () => files.write(file, peerNodes.readVolume(address, file, signal)));
    }
    const exists = await files.has(file);
    if (!exists || own.state !== "complete")
      await controlPlane.changeVolume({ ...file, kind: exists ? "stored" : "absent" });
  }

  async function keep(id: string, earlier: Promise<void> | undefined, signal: AbortSignal): Promise<void> {
    await earlier;
    for (let failures = 0; !signal.aborted;) {
      const volume = objects.list(volumeKind).get(id);
      if (volume === undefined) return;
      try {
        // What is obsolete may be the space for the next one.
        const own = ownFilesOf(volume).toSorted((a, b) => Number(a.state === "wanted") - Number(b.state === "wanted"));
        for (const file of own) await followFile(volume, file, failures, signal);
        failures = 0;
        await pause(clock, CHECK_MS, signal);
      } catch (error) {
        if (failures === 1) logger.warn(`cannot keep the copy of volume ${volume.metadata.name}; retrying`, {}, error);
        await pause(clock, backoffMs(failures++, RETRY), signal);
      }
    }
  }

  for await (const changes of objects.subscribe(stopped)) {
    for (const { id, after } of changesOf(volumeKind, changes)) {
      const own = ownFilesOf(after).map(({ version, state }) => `${version} ${state}`);
      // A file that waits for a source needs to hear of one.
      const sources = after === undefined ? [] : completeFilesOf(dataOf(after)).map(({ address }) => address);
      const key = [...own, ...sources].join();
      const before = tasks.get(id);
      if (before?.key === key) continue;
      before?.over.abort();
      const over = new AbortController();
      const done = keep(id, before?.done, AbortSignal.any([over.signal, stopped])).finally(() => {
        if (tasks.get(id)?.over === over) tasks.delete(id);
      });
      tasks.set(id, { key, over, done });
    }
  }
  await Promise.all(tasks.values().map(({ done }) => done));
}
