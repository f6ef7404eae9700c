/** Decides what the control group of a guest allows, and what to say if the host cannot enforce it. Pure. */
import type { GroupLimits, GroupSupport } from "#guardian/protocol.ts";
import type { QemuPlan } from "./qemu-plan.ts";

const MEBIBYTE = 1024 * 1024;
/**
 * Memory that QEMU needs beside the guest's. These are upper bounds, because the limit must only stop a QEMU that leaks
 * or was taken over. A guest must never reach it by using its own memory.
 */
const overheadBytes = {
  qemu: 128 * MEBIBYTE,
  perVcpu: 8 * MEBIBYTE,
  /** The tables of qcow2 (`diskTables`), and the buffers of a copy and a migration. */
  perDisk: 192 * MEBIBYTE,
  /** Without KVM, QEMU has a cache of translated code, and its index. */
  emulator: 384 * MEBIBYTE,
};
/** Page tables of the host and of KVM, KVM's reverse maps, and the bitmaps of a migration. */
const OVERHEAD_PER_GUEST_BYTE = 1 / 64;
const WEIGHT_PER_VCPU = 100;
/**
 * The VMs of a full node have all memory but the reserve, so their hypervisors live on the reserve. If the node kept all
 * of it, a guest would be killed as soon as all of them have used their memory, however large the reserve is.
 */
const PROTECTED_SHARE_OF_RESERVE = 1 / 2;

/** Raises the limits of a machine that has got more disks since it was launched. */
export function withMoreDisks(limits: GroupLimits, count: number): GroupLimits {
  const memoryBytes = Math.min(
    limits.memoryBytes + overheadBytes.perDisk * Math.max(0, count),
    Number.MAX_SAFE_INTEGER,
  );
  return { ...limits, memoryBytes };
}

export function planGroupLimits(
  plan: Pick<QemuPlan, "memoryBytes" | "vcpus" | "disks" | "accelerator" | "diskAccess">,
  given: Pick<GroupLimits, "cpuLimit" | "reservedMemoryBytes">,
): GroupLimits {
  const memoryBytes =
    Math.ceil(plan.memoryBytes * (1 + OVERHEAD_PER_GUEST_BYTE)) +
    overheadBytes.qemu +
    overheadBytes.perVcpu * plan.vcpus +
    overheadBytes.perDisk * plan.disks.length +
    (plan.accelerator === "tcg" ? overheadBytes.emulator : 0);
  return {
    cpuLimit: given.cpuLimit,
    reservedMemoryBytes: Math.floor(given.reservedMemoryBytes * PROTECTED_SHARE_OF_RESERVE),
    // Otherwise, the guest would be killed for writing to its disks.
    memoryBytes: plan.diskAccess?.isInMemory === true ? Number.MAX_SAFE_INTEGER : memoryBytes,
    cpuWeight: WEIGHT_PER_VCPU * plan.vcpus,
  };
}

/** Empty if all limits apply. */
export function describeMissingLimits({ controllers, reason }: GroupSupport): string {
  const missing = [
    ...(controllers.includes("memory") ? [] : ["memory limits"]),
    ...(controllers.includes("cpu") ? [] : ["CPU weights and CPU limits"]),
  ];
  return missing.length === 0 ? "" : `${missing.join(", ")} do not apply: ${reason}`;
}
