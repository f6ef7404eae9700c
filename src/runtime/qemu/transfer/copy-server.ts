/**
 * Copies of disks whose guest runs on another host (mirror-disks.ts is the other half). Each connection gets a process of
 * its own, which writes to one disk. The previous process of that disk ends first, so no late write can follow a newer
 * one. They sync each write, because QEMU does not pass on when the guest does.
 */
import { mkdir, open } from "node:fs/promises";
import type { Duplex } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import { listenInChild } from "#process/child-listener.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { findTool, type FindToolOptions, toolEnvironment } from "#process/find-tool.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import type { CopyRequest } from "../../runtime.ts";
import { copyExport } from "./mirror-disks.ts";
import { descriptionOf, writeVmDescription } from "../disks/vm-description.ts";
import type { Confinement } from "../host/confinement.ts";
import type { QemuDisk } from "../plan/qemu-arguments.ts";
import { type VmDirectory, vmDirectoryOf } from "../host/vm-directory.ts";
import { ensureDisks, withStorageErrors } from "../disks/vm-disks.ts";
import { checkCopy, checkTables, recordCopy } from "../disks/check-copy.ts";

export interface CopyServer {
  /** As `Runtime.keepCopy`. */
  keep(request: CopyRequest, signal: AbortSignal): Promise<void>;
  /** As `Runtime.openCopy`. */
  open(vmId: string, channel: number): Promise<Duplex>;
  /** As `Runtime.checkCopy`. */
  check(vmId: string, when: "idle" | "start"): Promise<string | undefined>;
  /** Nobody writes to the copy any more. Its disks remain. */
  end(vmId: string): Promise<void>;
  stop(): Promise<void>;
}

interface ServedCopy {
  readonly request: CopyRequest;
  readonly disks: readonly QemuDisk[];
  /** The process of each disk. */
  readonly servers: Map<number, Promise<ChildHandle>>;
}

interface CopyHost {
  readonly confinement: Confinement;
  readonly tools: FindToolOptions;
}

const QEMU_DESCRIPTORS = { listener: 3, base: 4 };

export function createCopyServer(vmsDir: string, host: () => CopyHost): CopyServer {
  const copies = new Map<string, ServedCopy>();

  async function end(vmId: string): Promise<void> {
    const copy = copies.get(vmId);
    copies.delete(vmId);
    await Promise.all([...(copy?.servers.values() ?? [])].map(endServer));
  }

  return {
    async keep(request, signal) {
      const { vmId, image, spec, hasDisks } = request;
      if (copies.get(vmId)?.request.epoch === request.epoch) return;
      await end(vmId);
      const directory = vmDirectoryOf(vmsDir, vmId);
      const { confinement, tools } = host();
      await withStorageErrors(async () => {
        await mkdir(directory.root, { recursive: true, mode: 0o700 });
        // The saved memory of a template does not match these disks, so the VM boots from them.
        await replaceDurableFile(directory.continued, "");
        // The VM may get more disks before it starts here.
        await writeVmDescription(directory.copyDescription, descriptionOf(request));
      });
      const disks = await ensureDisks({
        dir: directory.guest,
        image,
        rootSizeBytes: spec.diskSizeBytes,
        isRootPersistent: true,
        disks: spec.disks,
        areMade: hasDisks,
        user: confinement.userOf(vmId),
        findQemuImg: () => findTool("qemu-img", tools),
        signal,
      });
      const names = disks.map(({ fileName }) => fileName);
      await withStorageErrors(() => recordCopy(directory, names));
      copies.set(vmId, { request, disks, servers: new Map() });
    },
    async open(vmId, channel) {
      const copy = copies.get(vmId);
      const disk = copy?.disks[channel - 1];
      if (copy === undefined || disk === undefined) {
        throw new BlixardError("VM_NOT_ON_NODE", `there is no copy of disk ${channel} of VM ${vmId} here`);
      }
      const connected = Promise.withResolvers<Duplex>();
      const previous = copy.servers.get(channel);
      const server = (async () => {
        await endServer(previous);
        if (copies.get(vmId) !== copy) throw new BlixardError("VM_NOT_ON_NODE", `the copy of VM ${vmId} has ended`);
        return serveDisk(copy.request, disk, channel - 1, vmDirectoryOf(vmsDir, vmId), host(), connected.resolve);
      })();
      copy.servers.set(channel, server);
      server.catch(connected.reject);
      return connected.promise;
    },
    async check(vmId, when) {
      const directory = vmDirectoryOf(vmsDir, vmId);
      const damage = await checkCopy(directory);
      if (damage === undefined && when === "idle") return undefined;
      await end(vmId);
      return damage ?? checkTables({ vmId, directory, host: host() });
    },
    end,
    async stop() {
      await Promise.all([...copies.keys()].map(end));
    },
  };
}

async function endServer(server: Promise<ChildHandle> | undefined): Promise<void> {
  const process = await server?.catch(() => undefined);
  process?.kill("SIGKILL");
  await process?.ended;
}

/** The process ends with the connection. */
async function serveDisk(
  { vmId, image, epoch }: CopyRequest,
  disk: QemuDisk,
  index: number,
  directory: VmDirectory,
  { confinement, tools }: CopyHost,
  onConnected: (connection: Duplex) => void,
): Promise<ChildHandle> {
  const program = findTool("qemu-storage-daemon", tools);
  const [command = "", ...args] = [
    ...confinement.wrapperFor(vmId, { needsHostNetwork: false }),
    program,
    ...planServer(disk, copyExport(index, epoch)),
  ];
  await using base = disk.base === undefined ? undefined : await open(image.disk?.path ?? "", "r");
  const { started, listener } = listenInChild(directory.root, `copy-${index}`, (descriptor) =>
    spawnProcess({
      command,
      args,
      cwd: directory.guest,
      environment: toolEnvironment(program, tools),
      extra: [descriptor, ...(base === undefined ? [] : [base.fd])],
      umask: 0o077,
      parentDeathSignal: "KILL",
    }),
  );
  try {
    const process = await started;
    const connection = await listener.connect();
    if (connection === undefined) {
      throw new BlixardError("HYPERVISOR_FAILED", `the copy cannot be written: ${process.stderrTail()}`);
    }
    connection.once("close", () => process.kill("SIGKILL"));
    onConnected(connection);
    return process;
  } finally {
    listener.close();
  }
}

function planServer({ fileName, format, base }: QemuDisk, name: string): readonly string[] {
  const node = {
    driver: format,
    "node-name": "disk",
    discard: "unmap",
    file: { driver: "file", filename: fileName },
    backing: base === undefined ? null : baseNode(base.format),
  };
  return [
    "--blockdev",
    JSON.stringify(node),
    "--nbd-server",
    `addr.type=fd,addr.str=${QEMU_DESCRIPTORS.listener}`,
    "--export",
    `type=nbd,id=disk,node-name=disk,name=${name},writable=on,writethrough=on`,
  ];
}

function baseNode(format: string): unknown {
  const filename = `/proc/self/fd/${QEMU_DESCRIPTORS.base}`;
  const file = { driver: "file", filename, "read-only": true };
  return { driver: format, "read-only": true, file, ...(format === "qcow2" ? { backing: null } : {}) };
}
