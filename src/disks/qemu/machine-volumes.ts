/** Attaches, grows and detaches volumes while the guest runs. QEMU knows which it has, also after a restart of the daemon. */
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { hasPlainMounts, planAttach, planDetach } from "#runtime/guest/plan-mounts.ts";
import { encodeSteps } from "#runtime/guest/root-steps.ts";
import type { VolumeDisk } from "../rules/vm-volumes.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import { diskFileName, OVERLAY_NAME } from "./vm-disks.ts";
import type { Execute } from "#runtime/qemu/monitor/qmp-client.ts";
import { query } from "#runtime/qemu/monitor/qmp-query.ts";
import type { InstanceNote } from "#runtime/qemu/plan/instance-note.ts";
import {
  guestDiskWord,
  imageSlotsOf,
  nodeOfDisk,
  planVolumeDevice,
  slotsOf,
  volumeOfNode,
} from "#runtime/qemu/plan/disk-arguments.ts";
import { createQueue } from "#base/slots.ts";
import type { DiskBase } from "#model/image/image.ts";
import { imageSlotOf, isImageDisk, planImageDevice } from "#runtime/qemu/plan/image-disks.ts";

export interface MachineVolumes {
  /** The instance's note, with the disks that the machine has now. */
  readonly note: InstanceNote;
  /** Asks QEMU for them. */
  refresh(): Promise<void>;
  /**
   * Returns the SCSI target that the disk has, or would get. That is the store's choice, unless the machine uses it
   * otherwise: a recovered store may have forgotten a disk, or know it at another target.
   */
  slotOf(disk: VmDisk): number;
  /** 0: a daemon ended halfway. Undefined: the machine has nothing of it. */
  pluggedBytes(disk: VolumeDisk): Promise<number | undefined>;
  /** Counts what the guest has written to the disk since it was plugged in. */
  writtenBytes(disk: VmDisk): Promise<number>;
  plug(disk: VolumeDisk): Promise<void>;
  unplug(disk: VolumeDisk): Promise<void>;
  /**
   * Attaches a read-only disk (`image-disks.ts`), unless the machine has it. Resolves with its SCSI target.
   * @param withFiles makes its files visible to QEMU while it calls `open`
   */
  plugImage(serial: string, withFiles: (open: (base: DiskBase) => Promise<void>) => Promise<void>): Promise<number>;
  /** Detaches the other such disks. The guest must have given them up. */
  keepImages(serials: readonly string[]): Promise<void>;
}

const UNPLUG = { attempts: 100, pauseMs: 50 };
/** The guest may take any time while it writes to the disk, because it copies the folder that a new one hides. */
const GUEST_TIMEOUT_MS = 120_000;
const MAXIMUM_MESSAGE_LENGTH = 300;
const NOT_FOUND_EXIT_CODE = 127;
const UNKNOWN_VERB_EXIT_CODE = 2;
const NOT_GROWN_EXIT_CODE = 3;
/** Runs the command after the disk's name, unless the guest uses that disk or a partition. Every guest has these tools. */
const UNLESS_IN_USE = String.raw`link=/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_$0
[ -e "$link" ] || exec "$@"
device=$(basename "$(readlink "$link")")
use=
for holder in /sys/block/$device/holders/* /sys/block/$device/$device*/holders/*; do
	[ ! -e "$holder" ] || use="uses it for LVM, RAID or encryption. End that"
done
! grep -qs "^/dev/$device[0-9]* " /proc/swaps || use="swaps to it. Run swapoff"
! grep -qE "^(/dev/$device[0-9]*|$link) " /proc/mounts || use="has mounted it. Unmount it"
[ -n "$use" ] || exec "$@"
echo "the guest $use there, or stop the VM" >&2
exit 1`;

export function createMachineVolumes(launched: InstanceNote, execute: Execute, clock: Clock): MachineVolumes {
  let { disks } = launched;
  let { saved } = launched.machine;
  const listNodes = () => query(execute, "query-named-block-nodes", { flat: true });
  const hasDevice = async (id: string): Promise<boolean> =>
    (await query(execute, "query-block")).some(({ qdev }) => qdev === id);

  const hasNode = async (id: string): Promise<boolean> => (await listNodes()).some((node) => node["node-name"] === id);

  async function nodeBytes(disk: VolumeDisk): Promise<number | undefined> {
    return (await listNodes()).find((node) => node["node-name"] === nodeOfDisk(disk.name))?.image?.["virtual-size"];
  }

  /** Returns those of the nodes that have a device. */
  async function findPlugged(names: readonly string[], nodeOf: (name: string) => string) {
    const plugged = [];
    for (const name of names) {
      const id = nodeOf(name);
      const property = { path: `/machine/peripheral/${id}`, property: "scsi-id" };
      if (await hasDevice(id)) plugged.push({ name, slot: await query(execute, "qom-get", property) });
    }
    return plugged;
  }

  // Volumes and images change side by side, and an older answer must not replace a newer one.
  const inTurn = createQueue();
  const refresh = (): Promise<void> =>
    inTurn(async () => {
      const nodes = (await listNodes()).map((node) => node["node-name"]);
      const names = nodes.flatMap((node) => volumeOfNode(node) ?? []).toSorted();
      disks = launched.disks.includes(OVERLAY_NAME) ? [OVERLAY_NAME, ...names] : names;
      const images = await findPlugged(nodes.filter(isImageDisk), (serial) => serial);
      const { imageSlots: _launched, ...machine } = launched.machine.saved;
      saved = {
        ...{ ...machine, diskSlots: [], ...slotsOf(await findPlugged(names, nodeOfDisk)) },
        ...imageSlotsOf(images.map(({ name, slot }) => ({ serial: name, slot }))),
      };
    });

  async function unplugNode(id: string): Promise<void> {
    if (await hasDevice(id)) await execute("device_del", { id });
    // The device gives its node up a moment later.
    for (let attempt = 1; await hasNode(id); attempt++) {
      await execute("blockdev-del", { "node-name": id }).catch(async (error: unknown) => {
        if (attempt === UNPLUG.attempts) throw error;
        await clock.delay(UNPLUG.pauseMs);
      });
    }
    await refresh();
  }

  function slotOf({ name, volume }: VmDisk): number {
    const { diskSlots = [] } = saved;
    if (diskSlots.includes(name)) return diskSlots.indexOf(name);
    return volume === undefined || diskSlots[volume.slot] ? [...diskSlots, ""].indexOf("") : volume.slot;
  }

  return {
    note: {
      ...launched,
      machine: {
        ...launched.machine,
        get saved() {
          return saved;
        },
      },
      get disks() {
        return disks;
      },
    },
    refresh,
    slotOf,
    async pluggedBytes(disk) {
      const sizeBytes = await nodeBytes(disk);
      return sizeBytes === undefined || (await hasDevice(nodeOfDisk(disk.name))) ? sizeBytes : 0;
    },
    async writtenBytes({ name }) {
      const devices = await query(execute, "query-blockstats");
      return devices.find(({ qdev }) => qdev === nodeOfDisk(name))?.stats?.wr_bytes ?? 0;
    },
    async plug(disk) {
      const { plan } = launched.machine;
      const { name, sizeBytes: size } = disk;
      const { node, device } = planVolumeDevice(plan, { name, fileName: diskFileName(name), slot: slotOf(disk) });
      if ((await nodeBytes(disk)) === undefined) await execute("blockdev-add", node);
      await refresh();
      if (((await nodeBytes(disk)) ?? 0) < size) await execute("block_resize", { "node-name": device.id, size });
      if (!(await hasDevice(device.id))) await execute("device_add", device);
      await refresh();
    },
    unplug: (disk) => unplugNode(nodeOfDisk(disk.name)),
    async plugImage(serial, withFiles) {
      const slot = imageSlotOf(saved.imageSlots ?? [], serial);
      if (saved.imageSlots?.includes(serial) === true) return slot;
      if (await hasNode(serial)) await unplugNode(serial);
      await withFiles(async (base) => {
        const { node, device } = planImageDevice({ serial, slot, base });
        await execute("blockdev-add", node);
        await execute("device_add", device);
      });
      await refresh();
      return slot;
    },
    async keepImages(serials) {
      const attached = (await listNodes()).map((node) => node["node-name"]).filter(isImageDisk);
      for (const serial of attached) if (!serials.includes(serial)) await unplugNode(serial);
    },
  };
}

/** Aborts the work when `readProgress` has not changed for a whole timeout. The next attempt would begin a copy again. */
async function whileProgressing(
  clock: Clock,
  readProgress: () => Promise<number>,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const [stalled, done] = [new AbortController(), new AbortController()];
  async function watch(): Promise<void> {
    for (let before = 0; await pause(clock, GUEST_TIMEOUT_MS, done.signal);) {
      const now = await readProgress().catch(() => before);
      if (now === before) return stalled.abort(new Error(`it has made no progress for ${GUEST_TIMEOUT_MS} ms`));
      before = now;
    }
  }
  await Promise.all([watch(), work(stalled.signal).finally(() => done.abort())]);
}

interface GuestWithVolumes {
  readonly guest: GuestChannel;
  readonly volumes: MachineVolumes;
}

/**
 * Lets the guest find and mount the disk, or give it up. Other guests find disks without a path themselves.
 * @param spec is that of the VM, whose programs mount the disk
 * @throws BlixardError GUEST_*, DISK_NOT_GROWN
 */
export async function tellGuest(
  machine: GuestWithVolumes,
  clock: Clock,
  verb: "add" | "remove",
  { disk, spec }: { readonly disk: VmDisk; readonly spec: VmSpec },
): Promise<void> {
  const { guest, volumes } = machine;
  const slot = volumes.slotOf(disk);
  const isOptional = disk.path === undefined;
  const guard = isOptional && verb === "remove" ? ["/bin/sh", "-c", UNLESS_IN_USE, disk.name] : [];
  const script = [...guard, "/bin/blixard-disks", verb, guestDiskWord(disk, slot)];
  async function change(signal: AbortSignal): Promise<Outcome> {
    if (isOptional) return runOutside(guest, script, undefined, signal);
    const steps = (verb === "add" ? planAttach : planDetach)(spec, disk, slot);
    const outcome = await runOutside(guest, ["/bin/blixard-agent", "steps"], encodeSteps(steps), signal);
    if (outcome.code !== UNKNOWN_VERB_EXIT_CODE) return outcome;
    // Blixard 0.2.0 has booted this guest, so the script mounts the disk.
    if (verb === "remove" || hasPlainMounts(spec, disk)) return runOutside(guest, script, undefined, signal);
    return { code: 1, message: "an earlier release has started the guest. It is mounted when you restart the VM" };
  }
  try {
    const readProgress = () => volumes.writtenBytes(disk);
    await whileProgressing(clock, readProgress, async (signal) => {
      const { code, message } = await change(signal);
      if (code === NOT_FOUND_EXIT_CODE) throw new BlixardError("GUEST_AGENT_MISSING", "the guest cannot mount disks");
      const failure = code === NOT_GROWN_EXIT_CODE ? "DISK_NOT_GROWN" : "GUEST_REQUEST_FAILED";
      if (code !== 0) throw new BlixardError(failure, message.trim().replaceAll("\n", "; "));
    });
  } catch (error) {
    // Such a guest finds the disk without the agent, so it does not matter whether that answers.
    if (isOptional && verb === "add" && !volumes.note.expectsAgent) return;
    if (toBlixardError(error).code !== "GUEST_AGENT_MISSING") throw error;
    if (isOptional || verb === "remove") return;
    throw new BlixardError("GUEST_AGENT_MISSING", `the guest has not mounted it at ${disk.path}`, {
      hint: "Only container images with Blixard's agent mount disks. Attach it without a path, and mount it in the guest.",
    });
  }
}

interface Outcome {
  readonly code: number;
  readonly message: string;
}

async function runOutside(
  guest: GuestChannel,
  argv: readonly string[],
  input: Buffer | undefined,
  signal: AbortSignal,
): Promise<Outcome> {
  using program = await guest.run({ argv, isOutsideContainer: true }, signal);
  // A program may end without reading its input. Its exit code then says why.
  program.stdin.on("error", () => undefined).end(input);
  program.stdout.resume();
  let message = "";
  program.stderr.on(
    "data",
    (data: Buffer) => (message = `${message}${data.toString()}`.slice(0, MAXIMUM_MESSAGE_LENGTH)),
  );
  const exit = await program.exit;
  return { code: exit.kind === "exited" ? exit.code : 1, message };
}
