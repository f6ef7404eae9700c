/**
 * Applies a VM's limits to its machine: the guardian limits its processor time and memory, and QEMU its disks.
 *
 * QEMU limits disks, not the kernel. `io.max` needs the number of a block device, which ZFS, NFS and overlay file
 * systems do not have. It would also slow down the copies and migrations that QEMU makes. QEMU's throttle groups count
 * the guest's own requests, on any file system and without root.
 */
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { VmLimits } from "#model/vm/vm-limits.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { query } from "../monitor/qmp-query.ts";
import { withMoreDisks } from "../plan/group-limits.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { nodeOfDisk, ROOT_NODE } from "../plan/disk-arguments.ts";

interface LimitedMachine {
  readonly instanceId: string;
  readonly note: Pick<InstanceNote, "disks" | "groupLimits" | "machine">;
  readonly execute: Execute;
  readonly guardian: GuardianClient;
}

/** Implements `Machine.setLimits`. */
export async function applyLimits(machine: LimitedMachine, limits: VmLimits): Promise<string | undefined> {
  const { instanceId, note, guardian } = machine;
  const { cpuLimit } = limits;
  await throttleDisks(machine, limits);
  const { controllers, reason } = guardian.hello.groups;
  const added = note.disks.length - note.machine.plan.disks.length;
  if (controllers.length > 0) await guardian.limit(instanceId, { ...withMoreDisks(note.groupLimits, added), cpuLimit });
  return cpuLimit === undefined || controllers.includes("cpu") ? undefined : reason;
}

/** This limits the guest's devices, so copies, migrations and snapshots keep their speed. */
async function throttleDisks({ note, execute }: LimitedMachine, limits: VmLimits): Promise<void> {
  if (note.disks.length === 0) return;
  const { diskIops: iops = 0, diskBandwidthBytes: bps = 0 } = limits;
  const devices = await query(execute, "query-block");
  for (const node of note.disks.map(nodeOfDisk)) {
    const id = node === ROOT_NODE ? `/machine/peripheral/${node}/virtio-backend` : node;
    const current = devices.find(({ qdev }) => qdev === id)?.inserted;
    if (current?.iops === iops && current.bps === bps) continue;
    // The disks of one group share its limits.
    const total = { id, group: "disks", iops, bps };
    await execute("block_set_io_throttle", { ...total, iops_rd: 0, iops_wr: 0, bps_rd: 0, bps_wr: 0 });
  }
}
