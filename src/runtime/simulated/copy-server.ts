/** Copies of disks whose guest runs on another host, as in `qemu/copy/copy-server.ts` and `qemu/disks/check-copy.ts`. */
import type { Duplex } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import type { SnapshotRecord } from "#model/vm/vm-snapshot.ts";
import type { SessionAnswer, SessionRequest } from "../qemu/copy/copy-session.ts";
import { descriptionOf } from "../qemu/disks/vm-description.ts";
import type { CopyRequest, Runtime } from "../runtime.ts";
import { createVmQueues } from "../vm-queues.ts";
import { type DiskFile, lastDescriptionOf, overwriteFile, ROOT } from "./host-files.ts";
import type { Daemon } from "./daemon.ts";
import { type Host, requireUsable } from "./host-state.ts";
import { serveSession } from "./sessions.ts";
import { changeFiles } from "./snapshots.ts";
import { ensureDisks, planDisks } from "./vm-disks.ts";

export interface CopyServer extends Pick<Runtime, "keepCopy" | "openCopy" | "closeCopy" | "checkCopy"> {
  /** Nobody writes to the copy any more. Its disks remain. */
  readonly end: (vmId: string) => Promise<void>;
}

interface KeptCopy {
  readonly vmId: string;
  readonly epoch: number;
  readonly names: readonly string[];
  readonly sessions: Set<Duplex>;
  /** This session has last changed something. Changes of earlier ones are late, and are refused. */
  changingSession: number;
}

const CHANGES: ReadonlySet<SessionRequest["kind"]> = new Set(["reset", "resize", "snapshot", "record", "write"]);

export function createCopyServer(daemon: Daemon): CopyServer {
  const { host } = daemon;
  const copies = new Map<string, KeptCopy>();
  const inOrder = createVmQueues();

  async function end(vmId: string): Promise<void> {
    for (const session of copies.get(vmId)?.sessions ?? []) session.destroy();
    copies.delete(vmId);
    await inOrder(vmId, () => daemon.wait("call").then(() => host.copyServers.delete(vmId)));
  }

  return {
    end,
    async keepCopy(request, signal) {
      const { vmId, epoch } = request;
      if (copies.get(vmId)?.epoch === epoch) return;
      if (copies.has(vmId)) await end(vmId);
      await inOrder(vmId, async () => {
        const names = await prepareFiles(daemon, request, signal);
        signal.throwIfAborted();
        copies.set(vmId, { vmId, epoch, names, sessions: new Set(), changingSession: 0 });
      });
    },
    async openCopy(vmId) {
      const copy = copies.get(vmId);
      if (copy === undefined) throw new BlixardError("VM_NOT_ON_NODE", `there is no copy of VM ${vmId} here`);
      const session = host.nextNumber();
      const stream: Duplex = serveSession((epoch, request, data) =>
        inOrder(vmId, async () => {
          const isLate = CHANGES.has(request.kind) && session < copy.changingSession;
          if (copies.get(vmId) !== copy || epoch !== copy.epoch || isLate || stream.destroyed) {
            throw new BlixardError("VM_NOT_ON_NODE", `the request is for another copy of VM ${vmId}, or is late`);
          }
          if (CHANGES.has(request.kind)) copy.changingSession = session;
          await daemon.wait("call");
          return answer(daemon, copy, request, data);
        }),
      );
      copy.sessions.add(stream);
      return stream.once("close", () => copy.sessions.delete(stream));
    },
    async closeCopy(vmId) {
      await end(vmId);
      host.files.unlinkRecord(host.files.vms.get(vmId), "copyFiles");
    },
    async checkCopy(vmId, when, onlyDisk) {
      const damage = await inOrder(vmId, () => daemon.wait("call").then(() => findDamage(host, vmId, onlyDisk)));
      if (damage !== undefined || when === "start") await end(vmId);
      return damage;
    },
  };
}

function findDamage({ files, endsWithDaemon = false }: Host, vmId: string, onlyDisk?: string): string | undefined {
  const directory = files.vms.get(vmId);
  if (directory === undefined) return endsWithDaemon ? undefined : `vms/${vmId} is missing`;
  for (const [name, known] of directory.copyFiles ?? []) {
    if (name !== (onlyDisk ?? name)) continue;
    const file = directory.files.get(name);
    if (file !== known) return `vms/${vmId}/${name} ${file === undefined ? "is missing" : "was replaced"}`;
    if (file.isCorrupt === true) return `vms/${vmId}/${name} was overwritten`;
  }
  return undefined;
}

async function prepareFiles(daemon: Daemon, request: CopyRequest, signal: AbortSignal): Promise<readonly string[]> {
  const { files, guests, onEvent } = daemon.host;
  const { vmId, image, rootResetTimeMs = 0 } = request;
  const names = planDisks(request).map(({ name }) => name);
  await daemon.beforeChange();
  if (guests.get(vmId)?.hasBegun === true && guests.get(vmId)?.hasLeft === false) {
    onEvent({ kind: "misused", message: `the disks of VM ${vmId} become a copy while it runs` });
  }
  const directory = files.directoryOf(vmId);
  directory.copyDescription = descriptionOf(request);
  await daemon.wait("file");
  files.unlinkRecord(directory, "description");
  // A new copy begins as a clone of the newest older disks.
  const seeds = (request.seedSetIds ?? []).flatMap((id) => files.older.get(`${vmId}.older/${id}`) ?? []);
  for (const older of request.hasDisks ? [] : seeds) {
    const was = lastDescriptionOf(older);
    const hasSameRoot = was?.imageDigest === image.digest && (was.rootResetTimeMs ?? 0) === rootResetTimeMs;
    for (const name of names) {
      const file = older.files.get(name);
      if (file === undefined || file.isCorrupt === true || directory.files.has(name)) continue;
      if (name === ROOT && !hasSameRoot) continue;
      await daemon.beforeChange(signal);
      directory.files.set(name, files.createFile(file.sizeBytes, file.content, file.snapshots));
    }
  }
  await ensureDisks(daemon, request, ({ name, isPersistent }) => isPersistent || name === ROOT, signal);
  await daemon.beforeChange();
  const opened = openFiles(daemon.host, { vmId, names });
  directory.copyFiles ??= opened;
  return names;
}

function openFiles(host: Host, copy: Pick<KeptCopy, "vmId" | "names">): Map<string, DiskFile> {
  return new Map(copy.names.map((name) => [name, openFile(host, copy, name)]));
}

function openFile({ files }: Host, { vmId, names }: Pick<KeptCopy, "vmId" | "names">, name: string): DiskFile {
  return requireUsable(names.includes(name) ? files.vms.get(vmId)?.files.get(name) : undefined, name);
}

async function answer(daemon: Daemon, copy: KeptCopy, request: SessionRequest, data: Buffer): Promise<SessionAnswer> {
  const { host } = daemon;
  const { vmId } = copy;
  if (request.kind === "reset" || request.kind === "resize" || request.kind === "snapshot") {
    host.copyServers.delete(vmId);
    const damage = request.kind === "reset" ? undefined : findDamage(host, vmId);
    if (damage !== undefined) throw new BlixardError("DISK_MISSING", damage);
  }
  switch (request.kind) {
    case "reset": {
      const files = [...openFiles(host, copy)];
      return {
        disks: files.map(([name, file]) => ({ name, sizeBytes: file.sizeBytes, tags: [...file.snapshots.keys()] })),
      };
    }
    case "resize":
      openFile(host, copy, request.disk).sizeBytes = request.sizeBytes;
      return {};
    case "snapshot":
      for (const name of request.disks) openFile(host, copy, name);
      await changeFiles(daemon, vmId, request.disks, request.action, request.tag);
      return {};
    case "record":
      await daemon.beforeChange();
      host.files.directoryOf(vmId).record = JSON.parse(data.toString()) as SnapshotRecord;
      return {};
    case "ticket": {
      // One permission is for all disks, because a guest writes to all of them at one moment.
      const key = `${host.clock.now()}-${host.nextNumber()}`;
      host.copyServers.set(vmId, { key, files: openFiles(host, copy) });
      return { ticket: { port: 0, key } };
    }
    case "windows":
    case "hash":
      return { data: Buffer.from(String(openFile(host, copy, request.disk).content)) };
    case "write":
      await daemon.beforeGrowth();
      overwriteFile(openFile(host, copy, request.disk), Number(data.toString()));
      host.onEvent({ kind: "erased", what: `vms/${vmId}/${request.disk}` });
      return {};
  }
}
