/** Takes and deletes snapshots while the guest runs. QEMU stores them in the files of the disks. */
import type { SnapshotGuest } from "../rules/vm-snapshot.ts";
import type { AroundSnapshot } from "../protocol/copy-snapshots.ts";
import { nodeOfDisk } from "#runtime/qemu/plan/disk-arguments.ts";
import { QEMU_AGENT_CHANNEL } from "#runtime/qemu/plan/qemu-plan.ts";
import { thawFileSystems, whileFileSystemsFrozen } from "#runtime/qemu/guest/qemu-guest-agent.ts";
import { query } from "#runtime/qemu/monitor/qmp-query.ts";
import type { MachineParts } from "#runtime/qemu/machine/machine-effects.ts";

export interface MachineSnapshots {
  /** All disks at one moment. If the guest has an agent, its file systems are complete on them. */
  take(tag: string, around?: AroundSnapshot): Promise<SnapshotGuest>;
  discard(tag: string, around?: AroundSnapshot): Promise<void>;
  /** Does `work`. Resolves with whether Blixard's agent, or else QEMU's, kept the file systems frozen meanwhile. */
  whileFrozen(work: () => Promise<void>): Promise<boolean>;
  isFreezing(): boolean;
  /** An earlier daemon may have crashed while the guest's file systems were frozen. */
  thaw(): Promise<void>;
}

/** The guest thaws its file systems by itself after this time. */
const FREEZE_TIMEOUT_MS = 30_000;

const atOnce: AroundSnapshot = (here) => here();

export function createMachineSnapshots(parts: MachineParts): MachineSnapshots {
  const { note, agent, pause } = parts;
  const { execute } = parts.link;
  const lifetime = parts.lifetime.signal;
  let freezes = 0;

  /** Otherwise, nobody would answer. */
  async function hasAgent(): Promise<boolean> {
    const devices = await query(execute, "query-chardev");
    return devices.some((device) => device.label === QEMU_AGENT_CHANNEL && device["frontend-open"]);
  }

  function whileFrozen(work: () => Promise<void>): Promise<boolean> {
    freezes++;
    return freezeFor(work).finally(() => freezes--);
  }

  async function freezeFor(work: () => Promise<void>): Promise<boolean> {
    if (pause.isHalted) return work().then(() => false);
    const signal = AbortSignal.any([lifetime, AbortSignal.timeout(FREEZE_TIMEOUT_MS)]);
    const frozen = await agent.freezeFileSystems(FREEZE_TIMEOUT_MS, signal).catch(() => undefined);
    if (frozen === undefined) {
      return (await hasAgent()) ? whileFileSystemsFrozen(parts, work, lifetime) : work().then(() => false);
    }
    try {
      await work();
    } catch (error) {
      await frozen.thaw();
      throw error;
    }
    return frozen.thaw();
  }

  async function discard(tag: string): Promise<void> {
    const nodes = await query(execute, "query-named-block-nodes", { flat: true });
    for (const device of note.disks.map(nodeOfDisk)) {
      const found = nodes.find((node) => node["node-name"] === device)?.image?.snapshots ?? [];
      if (!found.some(({ name }) => name === tag)) continue;
      await execute("blockdev-snapshot-delete-internal-sync", { device, name: tag });
    }
  }

  return {
    whileFrozen,
    isFreezing: () => freezes > 0,
    async take(tag, around = atOnce) {
      const actions = note.disks.map(nodeOfDisk).map((device) => ({
        type: "blockdev-snapshot-internal-sync",
        data: { device, name: tag },
      }));
      const takeAll = async (): Promise<void> => void (await execute("transaction", { actions }));
      return (await whileFrozen(() => around(takeAll, "take", tag))) ? "frozen" : "running";
    },
    discard: (tag, around = atOnce) => around(() => discard(tag), "discard", tag),
    async thaw() {
      if (await hasAgent()) await thawFileSystems(parts, lifetime);
    },
  };
}
