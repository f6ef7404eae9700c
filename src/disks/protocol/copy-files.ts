/**
 * Makes the files of copies whose guest runs on another host, and answers that host's requests (`copy-receiver.ts` puts
 * them in order). The guest's writes go to one server for each disk. Each connection of the other host's relay gets a new
 * server, and the previous one ends first, so no late write can follow a newer one. The lease server lasts as long as the
 * copy, so a guest keeps its lease while a disk has no server.
 */
import { BlixardError } from "#base/errors.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import type { BlockDevice, DiskRanges, ReceiverFiles, ReceiverPorts, ServerAddress } from "../ports.ts";
import { findDisputedDisks, noSnapshots, type SnapshotRecord, withDiskTags } from "../rules/vm-snapshot.ts";
import { copiedDisksOf, hasArrived, volumeDisksOf } from "../rules/vm-volumes.ts";
import { answerComparison } from "./compare-disks.ts";
import type { CopyLimiter } from "./copy-limiter.ts";
import type { CopyFiles } from "./copy-receiver.ts";
import {
  type CopiedDisk,
  incomingName,
  LEASE_SERVER,
  type SessionAnswer,
  type SessionRequest,
} from "./copy-session.ts";

interface Writers extends ReceiverPorts {
  /** This daemon's connections to the servers, by disk, while there is a session. */
  readonly clients: Map<string, BlockDevice & Disposable>;
  /** These disks began with the data of an idle set that had this baseline. If this is forgotten, all data is compared. */
  readonly continued: { epoch: number; suspects: readonly DiskRanges[] };
}

interface KeptCopy extends Writers {
  readonly disks: readonly string[];
  /** Volumes that arrive may have these files. */
  readonly incoming: readonly string[];
}

/** A request of the other host works on this. */
interface LimitedCopy extends KeptCopy {
  readonly limiter: CopyLimiter;
}

const ROOT = "root";

export function createCopyFiles(portsOf: (vmId: string) => ReceiverPorts): CopyFiles {
  const known = new Map<string, Writers>();
  const writersOf = (vmId: string): Writers =>
    known.get(vmId) ?? { ...portsOf(vmId), clients: new Map(), continued: { epoch: 0, suspects: [] } };
  return {
    async prepare(request, signal) {
      const { vmId, spec, image } = request;
      const writers = known.getOrInsertComputed(vmId, writersOf);
      const disks = [...(image.disk ? [ROOT] : []), ...copiedDisksOf(spec).map(({ name }) => name)];
      const arriving = volumeDisksOf(spec).filter(({ volume }) => volume.state === "arriving");
      const copy = { ...writers, disks, incoming: arriving.map(({ name }) => incomingName(name)) };
      await copy.files.describeAsCopy(request);
      for (const disk of volumeDisksOf(spec).filter(hasArrived)) await copy.files.adoptStaged(disk);
      if (!request.hasDisks) await seedCopy(copy, request, signal);
      await copy.files.ensureDisks(request, signal);
      await dropOtherFiles(copy);
      // The copy of a move has no successor that could need it.
      const baseline = { epoch: request.epoch, disks: disks.map((name) => ({ name })) };
      await (spec.diskCopies > 1 ? copy.files.writeBaseline(baseline) : copy.files.removeBaseline());
      return (asked, data, limiter) => answer({ ...copy, limiter }, asked, data);
    },
    findDamage: (vmId, onlyDisks) => writersOf(vmId).files.findDamage(onlyDisks),
    checkTables: (vmId, onlyDisks) => writersOf(vmId).files.checkTables(onlyDisks),
    // A server ends when its last client has left.
    isLeaseHeld: (vmId) => writersOf(vmId).servers.find(LEASE_SERVER) !== undefined,
    onIdle(vmId) {
      const writers = known.get(vmId);
      if (writers !== undefined) closeClients(writers);
    },
    endServer: (vmId, disk) => endServers(writersOf(vmId), [disk]),
    async endWrites(vmId) {
      await endServers(writersOf(vmId));
      known.delete(vmId);
    },
    forgetFiles: (vmId) => writersOf(vmId).files.forgetDisks(),
  };
}

/**
 * Begins a new copy from the VM's older disks on this node, so that only differences have to be sent. They keep their
 * content: until the new copy is complete, they may be the only good ones. Whatever a clone contains, the comparison makes
 * it right. A disk for which this fails stays missing, and is created empty.
 */
async function seedCopy(copy: KeptCopy, request: CopyRequest, signal: AbortSignal): Promise<void> {
  const { files, disks, continued } = copy;
  const { seedSetIds = [], earlierSetId } = request;
  for (const setId of new Set(earlierSetId === undefined ? seedSetIds : [earlierSetId, ...seedSetIds])) {
    const isIntact = setId === earlierSetId && (await files.findIdleDamage(setId)) === undefined;
    const baseline = isIntact ? await files.readIdleBaseline(setId) : undefined;
    for (const disk of disks) {
      signal.throwIfAborted();
      if (disk === ROOT && !(await hasSameRoot(files, setId, request))) continue;
      const known = baseline?.suspects.find((each) => each.disk === disk);
      const isShared = known !== undefined && (await files.share(setId, disk).catch(() => false));
      const isSeeded = isShared || (await files.clone(setId, disk, signal).catch(() => false));
      if (!isSeeded || baseline === undefined || known === undefined) continue;
      continued.epoch = baseline.epoch;
      continued.suspects = [...continued.suspects, known];
    }
  }
  signal.throwIfAborted();
}

/** Over another image, the snapshots in the disk would have other content. */
async function hasSameRoot(files: ReceiverFiles, setId: string, request: CopyRequest): Promise<boolean> {
  const { imageDigest, rootResetTimeMs = 0 } = (await files.readIdleDescription(setId)) ?? {};
  return imageDigest === request.image.digest && rootResetTimeMs === (request.rootResetTimeMs ?? 0);
}

/** These are the files of volumes that the VM has given up, or that no longer arrive. */
async function dropOtherFiles(copy: KeptCopy): Promise<void> {
  const { files, servers, disks } = copy;
  const isUnknown = (name: string): boolean => !hasFile(copy, name);
  await endServers(
    copy,
    (await servers.list()).filter((name) => name !== LEASE_SERVER && isUnknown(name)),
  );
  await files.removeArrivals((volume) => isUnknown(incomingName(volume)));
  for (const name of await files.recordDisks(disks)) {
    const record = await files.readSnapshotRecord();
    if (record.snapshots.length > 0) await files.writeSnapshotRecord(withDiskTags(record, name, []));
    copy.continued.suspects = copy.continued.suspects.filter(({ disk }) => disk !== name);
    await files.remove(name);
  }
}

async function answer(copy: LimitedCopy, request: SessionRequest, data: Buffer): Promise<SessionAnswer | void> {
  const { files, limiter } = copy;
  const inspect = async (name: string): Promise<CopiedDisk> => ({ name, ...(await files.inspect(name)) });
  switch (request.kind) {
    case "reset":
      await endServers(copy);
      return { disks: await Promise.all(copy.disks.map(inspect)), continued: copy.continued };
    case "expect": {
      const name = incomingName(request.disk);
      await limiter.requireSize(name, request.sizeBytes);
      await endServers(copy, [name]);
      await files.createEmpty(name, request.sizeBytes);
      return { disks: [await inspect(name)] };
    }
    case "stage":
      await endServers(copy, [incomingName(request.disk)]);
      return files.stage(request.disk);
    case "resize":
      return resize(copy, request);
    case "snapshot": {
      const { action, tag } = request;
      return whileAtRest(copy, [...new Set(request.disks)], async (name) => {
        if (action === "take") await limiter.requireSnapshot(name, tag, (await files.inspect(name)).tags);
        if (action === "discard" && !(await files.inspect(name)).tags.includes(tag)) return;
        await files.changeSnapshot(name, action, tag);
      });
    }
    case "record":
      return keepRecord(copy, JSON.parse(data.toString()) as SnapshotRecord);
    case "ticket": {
      requireFile(copy, request.disk);
      if ((await files.readSize(request.disk)) < request.sizeBytes) await resize(copy, request);
      const lease = await ensureServer(copy, LEASE_SERVER);
      return { ticket: { ...(await replaceServer(copy, request.disk)), lease } };
    }
    case "windows":
    case "hash":
    case "write":
      return answerComparison(await clientOf(copy, request.disk), request, data);
  }
}

async function keepRecord(copy: KeptCopy, received: SnapshotRecord): Promise<void> {
  const { files } = copy;
  // The received record also replaces a damaged one.
  const own = await files.readSnapshotRecord().catch(() => noSnapshots);
  let record = received;
  for (const name of findDisputedDisks(own, received)) {
    await endServers(copy, [name]);
    const { tags } = await files.inspect(name).catch(() => ({ tags: [] }));
    record = withDiskTags(record, name, tags);
  }
  await files.writeSnapshotRecord(record);
}

async function resize(
  copy: LimitedCopy,
  request: { readonly disk: string; readonly sizeBytes: number },
): Promise<void> {
  const { disk, sizeBytes } = request;
  requireFile(copy, disk);
  if (sizeBytes > (await copy.files.readSize(disk))) await copy.limiter.requireSize(disk, sizeBytes);
  await whileAtRest(copy, [disk], (name) => copy.files.resize(name, sizeBytes));
}

/** The work needs the files for itself, and may make them smaller. */
async function whileAtRest(
  copy: KeptCopy,
  names: readonly string[],
  work: (name: string) => Promise<void>,
): Promise<void> {
  for (const name of names) requireFile(copy, name);
  await endServers(copy, names);
  const damage = await copy.files.findDamage();
  if (damage !== undefined) throw new BlixardError("DISK_MISSING", damage);
  await copy.files.forgetSizes();
  // The next request must not begin while one of them is still at work.
  const works = names.map(work);
  await Promise.allSettled(works);
  await Promise.all(works);
}

function hasFile({ disks, incoming }: KeptCopy, name: string): boolean {
  return disks.includes(name) || incoming.includes(name);
}

function requireFile(copy: KeptCopy, name: string): void {
  if (!hasFile(copy, name)) throw new BlixardError("DISK_MISSING", `the copy has no disk ${name}`);
}

async function clientOf(copy: LimitedCopy, name: string): Promise<BlockDevice> {
  requireFile(copy, name);
  const server = await ensureServer(copy, name);
  const client = copy.clients.get(name) ?? (await copy.servers.connect(server));
  copy.clients.set(name, client);
  return client;
}

async function ensureServer(copy: LimitedCopy, name: string): Promise<ServerAddress> {
  return copy.servers.find(name) ?? replaceServer(copy, name);
}

async function replaceServer(copy: LimitedCopy, name: string): Promise<ServerAddress> {
  await endServers(copy, [name]);
  if (name !== LEASE_SERVER) await copy.limiter.requireSpace(name, await copy.files.readUsedBytes(name));
  return copy.servers.start(name);
}

/** @param names default: all */
async function endServers(copy: Writers, names?: readonly string[]): Promise<void> {
  closeClients(copy, names);
  const served = (await copy.servers.list()).filter((name) => names?.includes(name) ?? true);
  await Promise.all(served.map((name) => copy.servers.end(name)));
}

function closeClients({ clients }: Writers, names: readonly string[] = [...clients.keys()]): void {
  for (const name of names) {
    clients.get(name)?.[Symbol.dispose]();
    clients.delete(name);
  }
}
