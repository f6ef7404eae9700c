/**
 * Three hosts with real copies of one disk, but without a boot: QEMU has no machine, and an NBD client plays the guest. The
 * daemons are objects in this process, which can end at any moment.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import type { NbdClient } from "#nbd/nbd-client.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { type CopyReceiver, createCopyReceiver } from "#disks/protocol/copy-receiver.ts";
import { createCopyFiles } from "#disks/protocol/copy-files.ts";
import { checkBaseline, startWithCopy } from "#disks/protocol/sender-state.ts";
import { createRelayProcess, endRelay } from "#disks/qemu/relay-link.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { createDiskSets } from "#disks/qemu/disk-sets.ts";
import { createConfinement } from "#runtime/qemu/host/confinement.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { connectQmp, type Execute } from "#runtime/qemu/monitor/qmp-client.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { CopyAtRest, CopyRequest, MachineEvent } from "#runtime/runtime.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { launchRequest, never, testCopyPorts, testTools } from "./qemu-scene.ts";
import { strictTasks } from "./strict-tasks.ts";
import { diskSetId } from "./placement-fixtures.ts";
import { type CopySender, createCopySender } from "#disks/protocol/copy-sender.ts";
import { createBlockJobs } from "#disks/qemu/block-jobs.ts";
import { createReceiverPorts } from "#disks/qemu/receiver-files.ts";
import { createSenderFiles } from "#disks/qemu/sender-files.ts";
import { withSharedDisks } from "#disks/qemu/shared-disks.ts";
import { openSceneDevice, type SceneDevice } from "./scene-device.ts";
import { type DiskLimit, UNKNOWN_DISK_LIMIT } from "#disks/rules/copy-limits.ts";

export interface CopyScene extends AsyncDisposable {
  readonly hosts: readonly [CopyHost, CopyHost, CopyHost];
}

const clock = createSystemClock({ keepsAlive: true });
const tools = {
  confinement: createConfinement({ tools: testTools, directories: undefined }),
  tools: testTools,
};
export const DISK = { name: "data", node: "disk0", base: undefined };

export async function createCopyScene(sizeBytes: number): Promise<CopyScene> {
  const root = await mkdtemp(join(tmpdir(), "blixard-copy-"));
  const image = {
    digest: "sha256:none",
    kernelPath: "",
    initrdPath: "",
    disk: undefined,
    commandLine: "",
    guestAgent: false,
  };
  const request = launchRequest(image, { diskCopies: 2, disks: [{ name: DISK.name, sizeBytes, kind: "persistent" }] });
  const hostIn = (folder: string): CopyHost => new CopyHost(join(root, folder), request);
  const hosts = [hostIn("a"), hostIn("b"), hostIn("c")] as const;
  // That is the shortest way to an empty disk.
  await hosts[0].keep(1);
  return {
    hosts,
    async [Symbol.asyncDispose]() {
      for (const host of hosts) await host.crash();
      await rm(root, { recursive: true, force: true });
    },
  };
}

export class CopyHost {
  readonly files: VmFiles;
  readonly events: MachineEvent[] = [];
  /** Called before each command of the daemon to QEMU, which is left out if the daemon has ended then. */
  onCommand: (command: string, args?: Readonly<Record<string, unknown>>) => void = () => {};
  /** Stands for halting the guest. */
  whileHalted = (work: () => Promise<void>): Promise<void> => work();
  /** The store allows this for its copy. */
  limit: DiskLimit = UNKNOWN_DISK_LIMIT;
  readonly #vmsDir: string;
  readonly #request: Omit<CopyRequest, "epoch">;
  #server: CopyReceiver;
  #lastAnswer: Promise<unknown> = Promise.resolve();
  #epoch = 0;
  #lifetime = new AbortController();
  #qemu: { readonly process: ChildHandle; readonly execute: Execute; readonly guest: SceneDevice } | undefined;
  #mirror: CopySender | undefined;

  constructor(vmsDir: string, request: Omit<CopyRequest, "epoch">) {
    this.#vmsDir = vmsDir;
    this.#request = request;
    this.files = { vmId: request.vmId, directory: vmDirectoryOf(vmsDir, request.vmId), host: tools };
    this.#server = this.#createServer();
  }

  #createServer(): CopyReceiver {
    const files = createCopyFiles(() => createReceiverPorts(this.files, testCopyPorts));
    return createCopyReceiver(
      {
        ...files,
        prepare: async (request, signal) => {
          const answer = await files.prepare(request, signal);
          return (...asked) => (this.#lastAnswer = answer(...asked));
        },
      },
      clock,
    );
  }

  get qemu() {
    return this.#qemu ?? assert.fail("no guest runs on this host");
  }

  get mirror(): CopySender {
    return this.#mirror ?? assert.fail("no guest runs on this host");
  }

  /** Aborted when the daemon or the guest ends. */
  get lifetime(): AbortSignal {
    return this.#lifetime.signal;
  }

  get route(): CopyRoute {
    return {
      epoch: this.#epoch,
      nodeId: "other",
      host: testCopyPorts.host,
      connect: () => this.#server.open(this.files.vmId, () => this.limit),
    };
  }

  get diskSets() {
    const sets = createDiskSets(this.#vmsDir, (vmId) => this.#server.end(vmId));
    return withSharedDisks(sets, { filesOf: () => this.files, whileUnserved: this.#server.whileUnserved });
  }

  /** Sets its disks aside, and keeps a new copy. @param isContinued says that the leader calls them the earlier copy */
  async keep(epoch: number, { isContinued = false } = {}): Promise<void> {
    const { vmId } = this.files;
    if (await this.diskSets.hasDisks(vmId)) await this.diskSets.deactivate(vmId, diskSetId(this.#epoch));
    const earlierSetId = isContinued ? diskSetId(this.#epoch) : undefined;
    this.#epoch = epoch;
    const seedSetIds = (await this.diskSets.listIdle(vmId)).map(({ id }) => id).toReversed();
    await this.#server.keep({ ...this.#request, epoch, seedSetIds, earlierSetId }, never);
  }

  async startGuest(copy?: CopyAtRest): Promise<NbdClient> {
    const { vmId, directory } = this.files;
    await this.#server.close(vmId);
    await checkBaseline(createSenderFiles(directory));
    const program = findTool("qemu-system-x86_64", testTools);
    const file = { driver: "file", filename: `disk-${DISK.name}.qcow2` };
    const disk = JSON.stringify({ driver: "qcow2", "node-name": DISK.node, discard: "unmap", file });
    const monitor = ["-chardev", "socket,id=qmp,fd=3", "-qmp", "chardev:qmp"];
    const process = await spawnProcess({
      command: program,
      args: ["-nodefaults", "-machine", "none", "-display", "none", "-blockdev", disk, ...monitor],
      cwd: directory.guest,
      environment: toolEnvironment(program, testTools),
      extra: ["pipe"],
      parentDeathSignal: "KILL",
    });
    const { execute } = await connectQmp({ stream: process.extra[0] ?? assert.fail(), session: "test", onEvent() {} });
    this.#qemu = { process, execute, guest: await openSceneDevice(execute, directory.guest, DISK.node) };
    if (copy !== undefined) await startWithCopy(createSenderFiles(directory), String(process.pid), copy, [DISK]);
    await this.startDaemon();
    await this.mirror.beforeRunning();
    return this.#qemu.guest;
  }

  async shutDownGuest(): Promise<CopyAtRest | undefined> {
    const { qemu, mirror } = this;
    qemu.process.kill("SIGTERM");
    await qemu.process.ended;
    mirror.onAtRest();
    await this.killGuest();
    return mirror.atRest();
  }

  async killGuest(): Promise<void> {
    this.#lifetime.abort();
    this.#qemu?.process.kill("SIGKILL");
    await this.#qemu?.process.ended;
    this.#qemu = this.#mirror = undefined;
  }

  stopDaemon(): void {
    this.#lifetime.abort();
    this.#server.stop();
  }

  async startDaemon(): Promise<void> {
    this.stopDaemon();
    // Unlike a process that has ended, the old object would work on, and could start a server that the new one misses.
    await succeeds(this.#lastAnswer);
    this.#server = this.#createServer();
    if (this.#qemu === undefined)
      return this.#server.keep({ ...this.#request, epoch: this.#epoch, hasDisks: true }, never);
    const { process, execute, guest } = this.#qemu;
    this.#lifetime = new AbortController();
    const { lifetime } = this;
    const admit = (command: string, args?: Readonly<Record<string, unknown>>): void => {
      if (!lifetime.aborted) this.onCommand(command, args);
      if (lifetime.aborted) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the daemon has ended");
    };
    const jobs = createBlockJobs({
      files: this.files,
      place: { directory: this.files.directory.guest, user: undefined },
      execute: async (command, args) => (admit(command, args), execute(command, args)),
      redirect: async (_node, top) => (admit("qom-set"), guest.redirect(top)),
      disks: () => [DISK],
      clock,
      lifetime,
    });
    const relay = createRelayProcess(this.files, process.identity, clock, () => connectToSink(this.files));
    this.#mirror = createCopySender({
      ports: { jobs, relay, files: createSenderFiles(this.files.directory) },
      vmId: this.files.vmId,
      instanceId: String(process.pid),
      isFrozen: () => false,
      whileHalted: (work) => this.whileHalted(work),
      exclusively: (work) => work(),
      report: (event) => this.events.push(event),
      clock,
      tasks: strictTasks(),
      lifetime,
    });
  }

  /** The relay of its guest, or the server of its copy. Undefined: there was none yet. */
  async helperProcess(): Promise<ProcessIdentity | undefined> {
    const path = join(this.files.directory.root, this.#qemu === undefined ? "server-data.json" : "relay.json");
    return (JSON.parse(await readFile(path, "utf8").catch(() => "{}")) as { identity?: ProcessIdentity }).identity;
  }

  /** Ends all its processes. */
  async crash(): Promise<void> {
    await this.killGuest();
    await Promise.all([endRelay(this.files.directory.root), this.#server.end(this.files.vmId)]);
  }
}

/** Stands in for the guardian, and discards the renewals of the guest's lease. */
async function connectToSink({ directory }: VmFiles): Promise<Socket> {
  const path = join(directory.root, "sink.sock");
  const server = createServer(
    (accepted) =>
      void accepted
        .on("error", () => undefined)
        .resume()
        .unref(),
  );
  await once(server.listen(path), "listening");
  const socket = connect(path);
  await Promise.all([once(socket, "connect"), once(server, "connection")]);
  server.close();
  return socket;
}
