/**
 * Saves a running guest as files that its clones can share:
 *
 *   the guest is quiet
 *   programs frozen, processors stopped ─► a copy of its disk, its state as a stream ─► it continues
 *   the stream ─► another QEMU, whose memory is a file ─► the state without memory
 *
 * The detour exists because only memory that was a file from the start can be left out of the state, and files would
 * slow down every guest. The second QEMU never runs the guest. It reads what the first one wrote, which the guest may
 * have taken over, so it is confined in the same way.
 *
 * A template has no balloon: QEMU frees a guest's pages by making holes in its memory file, which all clones share. The
 * guest's agent lets go of the device before it is saved, and the second QEMU removes it from the state.
 */
import { addAbortListener } from "node:events";
import { createReadStream } from "node:fs";
import { chmod, mkdir, open, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError, withContext } from "#base/errors.ts";
import type { ImageFileRole } from "#model/image/image.ts";
import { succeeds } from "#base/waiting.ts";
import { spawnProcess } from "#process/spawn.ts";
import type { GuestSave } from "../../runtime.ts";
import { createSparseFile } from "#disks/qemu/sparse-file.ts";
import type { GuestUser } from "../host/confinement.ts";
import { cancelBlockJob, awaitBlockJob } from "../transfer/block-jobs.ts";
import { loadState, saveState } from "../monitor/state-stream.ts";
import { BALLOON_PATH } from "../plan/guest-devices.ts";
import type { OfferingHost } from "../machine/launch-host.ts";
import { readCpuSeconds } from "../machine/machine-usage.ts";
import { ROOT_NODE } from "../plan/disk-arguments.ts";
import { planQemuArguments, stateAddress } from "../plan/qemu-arguments.ts";
import { planChannels, planHostDevices, planOpenedFiles, type QemuPlan, usesUefi } from "../plan/qemu-plan.ts";
import type { QemuMachine } from "../machine/qemu-machine.ts";
import { connectQmp, type Execute } from "../monitor/qmp-client.ts";
import { untilQuiet } from "../guest/quiet-guest.ts";
import { findDifferences, planContinuation } from "../plan/machine-compatibility.ts";
import type { VmDirectory } from "../host/vm-directory.ts";
import { OVERLAY_NAME, withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { commandForTap } from "../network/vm-network.ts";
import { query } from "../monitor/qmp-query.ts";
import { saveWholeGuest } from "./suspended-guest.ts";
import { cannotBeTemplate } from "#model/secret/vm-secrets.ts";
import { MAXIMUM_DEVICE_BYTES } from "#model/image/template.ts";

export interface CaptureOptions {
  readonly machine: QemuMachine;
  readonly directory: VmDirectory;
  readonly host: OfferingHost;
  readonly signal: AbortSignal;
}

const MEMORY = "memory";
const COPY = "copy";
const MAXIMUM_PIECE_BYTES = 2 ** 20;
/** On a busy machine, a new QEMU needs longer until it answers. */
const NEW_QEMU_TIMEOUT_MS = 60_000;

export interface TemplateFiles extends GuestSave {
  readonly files: readonly (GuestSave["files"][number] & { readonly path: string })[];
}

/** @throws BlixardError VM_STATE_CONFLICT, TEMPLATE_UNSUPPORTED, HYPERVISOR_FAILED, DISK_FULL; the signal's reason */
export async function captureTemplate(options: CaptureOptions): Promise<TemplateFiles> {
  const { machine, directory, host, signal } = options;
  const { saved } = machine.note.machine;
  requireCapturable(options);
  await untilQuiet(() => readCpuSeconds(machine.pid), host.clock, signal);
  const dispose = (): Promise<void> => rm(directory.save, { recursive: true, force: true });
  try {
    await dispose();
    await withStorageErrors(async () => {
      await mkdir(directory.save);
      await chmod(directory.save, 0o711);
    });
    await saveStream(options);
    await shareMemory(options);
    const files = [
      await describeFile("memory", join(directory.save, MEMORY)),
      await describeFile("devices", join(directory.save, "devices")),
      ...(machine.note.disks.includes(OVERLAY_NAME) ? [await describeFile("disk", join(directory.save, COPY))] : []),
    ];
    const guest = { machine: { ...saved, devices: { ...saved.devices, balloon: false } }, bootMs: machine.bootMs };
    return { guest, files, data: readFiles(files), [Symbol.asyncDispose]: dispose };
  } catch (error) {
    await dispose();
    throw error;
  }
}

/**
 * Removes what an earlier daemon left that ended while it saved the guest: files as large as its memory and its disk.
 * @param machine undefined: it has ended
 */
export async function discardCapture(
  machine: Pick<QemuMachine, "execute"> | undefined,
  directory: VmDirectory,
  clock: Clock,
): Promise<void> {
  if (!(await succeeds(stat(directory.save)))) return;
  if (machine !== undefined) await cancelBlockJob({ execute: machine.execute, clock }, COPY, COPY);
  await rm(join(directory.guest, COPY), { force: true });
  await rm(directory.save, { recursive: true, force: true });
}

function requireCapturable({ machine: { note }, host }: CaptureOptions): void {
  const { machine, expectsAgent, vmName } = note;
  if (machine.plan.hasSecrets) throw cannotBeTemplate(vmName);
  if (!expectsAgent) {
    throw new BlixardError("TEMPLATE_UNSUPPORTED", `the guest of VM ${vmName} has no agent`, {
      hint: "Only Blixard's guest agent can give the clones identities of their own. Create the VM with --guest-agent yes.",
    });
  }
  if (findDifferences(machine.saved, host).length > 0) {
    const message = `VM ${vmName} was started by another version of QEMU, or before KVM worked`;
    throw new BlixardError("TEMPLATE_UNSUPPORTED", message, {
      hint: `Restart it first: \`blixard vm restart ${vmName}\`.`,
    });
  }
  if (note.disks.some((name) => name !== OVERLAY_NAME) || usesUefi(machine.plan)) {
    const message = `VM ${vmName} has additional disks or UEFI, which templates cannot have`;
    throw new BlixardError("TEMPLATE_UNSUPPORTED", message, {
      hint: "Use a VM without them.",
    });
  }
}

// --- The guest's own QEMU

async function saveStream({ machine, directory, host, signal }: CaptureOptions): Promise<void> {
  const { plan } = machine.note.machine;
  const user = host.confinement.userOf(machine.vmId);
  const hasDisk = machine.note.disks.includes(OVERLAY_NAME);
  const copyPath = join(directory.guest, COPY);
  const { execute } = machine;
  const { clock } = host;
  try {
    await machine.whileFrozen(async () => {
      if (plan.devices.balloon) await requireUnusedBalloon(machine);
      if (hasDisk) {
        // An earlier daemon may have ended while it saved the guest.
        await cancelBlockJob({ execute, clock }, COPY, COPY);
        await startDiskCopy(execute, copyPath, user);
        // QEMU 7.2.22 fails to save the state while this job runs, and gives no reason.
        await awaitBlockJob({ execute, clock, signal }, COPY, "concluded");
        await execute("blockdev-del", { "node-name": COPY });
      }
      await saveWholeGuest(
        { machine, directory, host },
        { path: join(directory.save, "stream"), isDurable: false },
        signal,
      );
    });
    if (hasDisk) await rename(copyPath, join(directory.save, COPY));
  } catch (error) {
    if (hasDisk) await cancelBlockJob({ execute, clock }, COPY, COPY);
    throw error;
  } finally {
    if (hasDisk) await rm(copyPath, { force: true });
  }
}

/** The kernel of a clone would wait for the missing device for ever. */
async function requireUnusedBalloon({ execute, note: { vmName } }: QemuMachine): Promise<void> {
  const { started } = await query(execute, "x-query-virtio-status", { path: `${BALLOON_PATH}/virtio-backend` });
  if (!started) return;
  throw new BlixardError("TEMPLATE_UNSUPPORTED", `the agent of VM ${vmName} cannot prepare its guest for a template`, {
    cause: new Error("the agent refused to remove the guest's balloon"),
    hint: "Import the image again with this version of Blixard, and make the template from a new VM.",
  });
}

async function startDiskCopy(execute: Execute, path: string, user: GuestUser | undefined): Promise<void> {
  const nodes = await query(execute, "query-named-block-nodes", { flat: true });
  const sizeBytes = nodes.find((node) => node["node-name"] === ROOT_NODE)?.image?.["virtual-size"] ?? 0;
  await createSparseFile(path, sizeBytes, user);
  const file = { driver: "file", filename: COPY };
  await execute("blockdev-add", { driver: "raw", "node-name": COPY, discard: "unmap", "detect-zeroes": "unmap", file });
  const job = { "job-id": COPY, device: ROOT_NODE, target: COPY, sync: "full", "auto-dismiss": false };
  await execute("blockdev-backup", job);
}

// --- The second QEMU

async function shareMemory({ machine, directory, host, signal }: CaptureOptions): Promise<void> {
  const { plan, saved } = machine.note.machine;
  const user = host.confinement.userOf(machine.vmId);
  await createSparseFile(join(directory.save, MEMORY), plan.memoryBytes, user);
  const { baggage, readyCommand, container, seed, filesArchive } = directory;
  const paths = { devices: join(directory.save, "stream"), baggage, readyCommand, container, seed, filesArchive };
  await using files = new AsyncDisposableStack();
  // It needs the devices of the guest. Nothing is connected to its tap, which ends with its namespace.
  const tapName = plan.network?.kind === "tap" ? plan.network.interfaceName : undefined;
  const tap = { user, queues: plan.devices.networkQueues };
  const copy = { ...planCopy(plan), ...planContinuation(saved, host) };
  const descriptors: number[] = [];
  for (const name of planOpenedFiles(copy)) {
    descriptors.push(files.use(await open(paths[name as keyof typeof paths], "r")).fd);
  }
  const qemu = host.confinement.confine(machine.vmId, host.qemuPath, {
    folder: directory.save,
    network: tapName === undefined ? "none" : { ipCommand: commandForTap(tapName, tap) },
    devices: planHostDevices(copy),
    usesIoUring: copy.diskAccess?.aio === "io_uring",
  });
  const extra = [...planChannels(copy).map(() => "pipe" as const), ...descriptors];
  const child = await spawnProcess({ ...qemu, args: planQemuArguments(copy), extra, parentDeathSignal: "KILL" });
  const [monitor] = child.extra;
  const end = (): void => child.kill("SIGKILL");
  using _listener = addAbortListener(signal, end);
  try {
    if (monitor === undefined) throw new BlixardError("INTERNAL", "QEMU has no monitor");
    const { execute } = await connectQmp({
      stream: monitor,
      session: "save",
      onEvent: () => undefined,
      timeoutMs: NEW_QEMU_TIMEOUT_MS,
    });
    await execute("x-exit-preconfig");
    const options = { execute, clock: host.clock, signal };
    await loadState({ ...options, uri: stateAddress(copy), hasMemoryFile: false });
    // `device_del` would need a bus with hot plugging, and a guest that runs.
    if (copy.devices.balloon) await execute("qom-set", { path: BALLOON_PATH, property: "realized", value: false });
    await saveState({
      ...options,
      directory: directory.save,
      user,
      path: join(directory.save, "devices"),
      maximumBytes: MAXIMUM_DEVICE_BYTES,
      hasMemoryFile: true,
      isDurable: false,
      tools: host.tools,
    });
    await execute("quit");
  } catch (error) {
    end();
    await child.exited;
    signal.throwIfAborted();
    const words = child.stderrTail().trim();
    throw withContext(
      words === "" ? error : new BlixardError("HYPERVISOR_FAILED", words, { cause: error }),
      "cannot save the guest",
    );
  } finally {
    await child.exited;
  }
}

/** Plans the same devices, connected to nothing. A tap stays, because QEMU refuses its state for any other kind. */
function planCopy(plan: QemuPlan): QemuPlan {
  const macAddress = plan.network?.macAddress ?? "";
  const loose = { kind: "user", macAddress, forwards: [] } as const;
  return {
    ...plan,
    memory: { kind: "shared", fileName: MEMORY },
    // Only a boot reads it.
    hasGuestPlan: false,
    diskAccess: undefined,
    devices: { ...plan.devices, vhost: false },
    network: plan.network?.kind === "tap" ? plan.network : plan.network && loose,
    // The volumes with which the guest started have been detached.
    disks: plan.disks
      .filter(({ name }) => name === OVERLAY_NAME)
      .map(({ name }) => ({ name, fileName: COPY, format: "raw", base: undefined })),
  };
}

async function describeFile(role: ImageFileRole, path: string) {
  return { role, path, sizeBytes: (await stat(path)).size };
}

async function* readFiles(files: readonly { readonly path: string }[]): AsyncGenerator<Uint8Array> {
  for (const { path } of files) {
    yield* createReadStream(path, { highWaterMark: MAXIMUM_PIECE_BYTES }) as AsyncIterable<Buffer>;
  }
}
