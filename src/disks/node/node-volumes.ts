/**
 * Keeps the files of detached volumes that the leader wants on this node: copies them from other nodes, notices when one
 * has vanished, and deletes those that the leader calls obsolete. It never deletes a file for lack of a record.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { createSlots } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { pause } from "#base/waiting.ts";
import { completeFilesOf, dataOf, incomingFilesOf, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { maximumFileBytes } from "../rules/copy-limits.ts";
import { type DiskSet, isLive, isUnconfirmedFile } from "../rules/disk-set.ts";
import { MAXIMUM_SNAPSHOTS } from "../rules/vm-snapshot.ts";
import type { VolumeFile, VolumeOwner } from "../rules/vm-volumes.ts";
import { connectedPair } from "../protocol/copy-session.ts";
import { receiveFile, sendFile } from "../protocol/file-session.ts";
import { VOLUME_CHANNEL } from "#runtime/other-hosts.ts";
import type { VolumeFiles } from "../protocol/volumes.ts";
import type { ControlPlane, PeerNodes } from "#agent/control-plane.ts";
import { changesOf, type NodeObjects } from "#agent/node/node-objects.ts";

export interface NodeVolumesOptions {
  readonly nodeId: string;
  readonly objects: Pick<NodeObjects, "list" | "subscribe">;
  readonly files: VolumeFiles;
  /** See `Agent.mayMakeFile`. */
  readonly mayMakeFile: (file: VolumeFile) => boolean;
  readonly controlPlane: Pick<ControlPlane, "changeVolume">;
  readonly peerNodes: Pick<PeerNodes, "connect">;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

const CONCURRENT_COPIES = 2;
/** One node gets at most half of them. */
const CONCURRENT_SENDS = 16;
const CHECK_MS = 60_000;
const RETRY = { initialMs: 200, maximumMs: 15_000 };

interface KeptVolume {
  /** This changes with the volume's record, as far as that concerns this node. */
  readonly key: string;
  readonly over: AbortController;
  readonly done: Promise<void>;
}

/** Ends when the signal is aborted. */
export async function followVolumeFiles(options: NodeVolumesOptions, stopped: AbortSignal): Promise<void> {
  const { nodeId, objects, files, mayMakeFile, controlPlane, peerNodes, clock, tasks } = options;
  const kept = new Map<string, KeptVolume>();
  const slots = createSlots(CONCURRENT_COPIES);
  const ownFilesOf = (volume: VolumeObject | undefined): readonly DiskSet[] =>
    volume === undefined ? [] : dataOf(volume).diskSets.filter((file) => file.nodeId === nodeId);

  /** @param attempt chooses among the nodes that have the file */
  async function followFile(volume: VolumeObject, own: DiskSet, attempt: number, signal: AbortSignal): Promise<void> {
    const file = { volumeId: volume.metadata.id, diskSetId: own.id };
    // The report below would end the record, and nothing would delete a file that is made afterwards.
    if (!isLive(own) && mayMakeFile(file)) return;
    if (own.state === "obsolete") await files.remove(file);
    if (own.state === "receiving" && !(await files.has(file))) {
      const sources = sourcesOf(volume);
      const source = sources[attempt % sources.length];
      if (source === undefined) return;
      const { peakSnapshotCount: snapshotCount = MAXIMUM_SNAPSHOTS } = dataOf(volume);
      const maximumBytes = maximumFileBytes({ sizeBytes: Number(volume.spec.sizeBytes), snapshotCount });
      await slots.run(signal, async () => {
        const stream = await peerNodes.connect(file.volumeId, source)(VOLUME_CHANNEL);
        await receiveFile({ files, file: { ...file, maximumBytes }, stream, clock, signal });
      });
    }
    const exists = await files.has(file);
    // The report ends such a record, and nobody would look for its rest afterwards.
    if (!exists && (own.state === "abandoned" || own.state === "older")) await files.removePartial(file);
    if (!exists || own.state === "receiving" || isUnconfirmedFile(own))
      await controlPlane.changeVolume({ ...file, kind: exists ? "stored" : "absent" });
    const owner = exists && isLive(own) ? ownerOf(volume) : undefined;
    if (owner !== undefined && !hasSameContent(owner, await files.readOwner(file))) await files.writeOwner(file, owner);
  }

  async function keep(id: string, earlier: Promise<void> | undefined, signal: AbortSignal): Promise<void> {
    await earlier;
    const name = objects.list(volumeKind).get(id)?.metadata.name;
    const warning = `cannot keep the copy of volume ${name}; retrying`;
    const task = { name: "volume_files", subject: `volume ${name}`, warning, toleratedFailures: 1, signal } as const;
    let attempt = 0;
    async function check(): Promise<boolean> {
      const volume = objects.list(volumeKind).get(id);
      if (volume === undefined) return false;
      // What is obsolete may be the space for the next one.
      const own = ownFilesOf(volume).toSorted(
        (a, b) => Number(a.state === "receiving") - Number(b.state === "receiving"),
      );
      const source = attempt++;
      for (const file of own) await followFile(volume, file, source, signal);
      return true;
    }
    while (await tasks.retry({ ...task, clock, backoff: RETRY }, check)) await pause(clock, CHECK_MS, signal);
  }

  // The work also ends after a bug, because the next call starts all of it again.
  const ended = new AbortController();
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(async () => {
    ended.abort();
    await Promise.all(kept.values().map(({ done }) => done));
  });
  for await (const changes of objects.subscribe(stopped)) {
    for (const { id, after } of changesOf(volumeKind, changes)) {
      const own = ownFilesOf(after).map((file) => `${file.id} ${file.state}`);
      // A file that waits for a source needs to hear of one.
      const sources = after === undefined ? [] : sourcesOf(after);
      const key = JSON.stringify([own, sources, own.length > 0 && after && ownerOf(after)]);
      const before = kept.get(id);
      if (before?.key === key) continue;
      before?.over.abort();
      const over = new AbortController();
      const signal = AbortSignal.any([over.signal, ended.signal, stopped]);
      const keeping = tasks.run({ name: "volume_files", signal }, () =>
        keep(id, before?.done, signal).finally(() => {
          if (kept.get(id)?.over === over) kept.delete(id);
        }),
      );
      kept.set(id, { key, over, done: keeping.ended });
    }
  }
}

/** Tells the store of the files that it has forgotten. Resolves with the delay before the next search. */
export async function reportFoundFiles(options: Omit<NodeVolumesOptions, "peerNodes">): Promise<number> {
  const { nodeId, objects, files, controlPlane } = options;
  for (const file of await files.list()) {
    const sets = objects.list(volumeKind).get(file.volumeId)?.assigned?.diskSets ?? [];
    const isRecorded = sets.some((set) => set.nodeId === nodeId && set.id === file.diskSetId);
    if (isRecorded) continue;
    const [sizeBytes, owner] = [await files.sizeOf(file), await files.readOwner(file)];
    await controlPlane.changeVolume({ ...file, kind: "found", sizeBytes, owner });
  }
  return CHECK_MS;
}

/** Sends the file of a volume to a node on which the leader wants it. @throws BlixardError PERMISSION_DENIED */
export function createVolumeSender({ objects, files, clock, tasks }: Omit<NodeVolumesOptions, "peerNodes">) {
  const slots = createSlots(CONCURRENT_SENDS);
  return (volumeId: string, nodeId: string): Duplex => {
    const volume = objects.list(volumeKind).get(volumeId);
    const wanted = volume && incomingFilesOf(dataOf(volume)).find((file) => file.nodeId === nodeId);
    if (wanted === undefined) throw new BlixardError("PERMISSION_DENIED", `node ${nodeId} is not to keep this volume`);
    const [far, stream] = connectedPair();
    const file = { volumeId, diskSetId: wanted.id };
    const warning = `cannot send volume ${volume?.metadata.name} to ${nodeId}`;
    const closed = new AbortController();
    far.once("close", () => closed.abort());
    const { signal } = closed;
    const send = (): Promise<void> => sendFile({ files, file, stream, clock, signal });
    tasks.run({ name: "volume_files", warning, signal }, () => slots.run(signal, send, nodeId));
    return far;
  };
}

function ownerOf(volume: VolumeObject): VolumeOwner {
  const { deletion, projectId } = dataOf(volume);
  const { name, project } = deletion ?? volume.metadata;
  return { name, project, projectId: deletion?.projectId ?? projectId };
}

/** Returns the nodes that have the present data. */
function sourcesOf(volume: VolumeObject) {
  const data = dataOf(volume);
  return completeFilesOf(data).flatMap(({ nodeId: toNodeId }) => {
    const toAddress = data.nodeAddresses[toNodeId];
    return toAddress === undefined ? [] : { toNodeId, toAddress };
  });
}
