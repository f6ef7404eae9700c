/**
 * Decides how many bits the physical addresses of a guest have. Pure.
 *
 * With KVM, QEMU gives a microvm the width of its host, whatever its processor model is, and puts its PCI devices into the
 * top quarter of these addresses. The saved state does not say where that is. So a guest that continues with another width
 * keeps running, but has lost its disks and its network. Source: QEMU's hw/i386/microvm.c and target/i386/host-cpu.c.
 */
import { type GuestProcessor, isHostCpu } from "./processor.ts";

/** What the cluster knows about the widths of its nodes. */
export interface ClusterAddressBits {
  /** The smallest width of the nodes to which the VM could move. Absent: one of them has not reported its own. */
  readonly commonAddressBits?: number | undefined;
  /** The width of every node with KVM that the cluster has had, and so of every template. Absent: there may be several. */
  readonly soleAddressBits?: number | undefined;
}

interface GuestHardware extends GuestProcessor {
  readonly accelerator: string;
  readonly machineType: string;
}

const GIBIBYTE = 1024 ** 3;
/** On a q35, named models have 40 bits, which must also reach the devices above the memory. */
const MAXIMUM_MEMORY_OF_MODELS = 512 * GIBIBYTE;
/** A q35 keeps 32 GiB above the memory for its devices, and both machines keep a gap below 4 GiB. */
const DEVICE_BYTES = 40 * GIBIBYTE;
const SHARE_BELOW_DEVICES = 3 / 4;

/** Other guests have the same width on every node. */
export function takesWidthOfHost({ accelerator, machineType, cpu }: GuestHardware, memoryBytes = 0): boolean {
  if (accelerator !== "kvm") return false;
  return machineType === "microvm" || isHostCpu(cpu) || memoryBytes > MAXIMUM_MEMORY_OF_MODELS;
}

/** A guest whose memory does not fit into the common width gets a larger one. */
export function planAddressBits(ownBits: number, commonBits: number | undefined, memoryBytes: number): number {
  const neededBits = Math.ceil(Math.log2((memoryBytes + DEVICE_BYTES) / SHARE_BELOW_DEVICES));
  return Math.min(ownBits, Math.max(commonBits ?? ownBits, neededBits));
}

/**
 * Completes a machine of version 0.1, which did not record the width: its guest has that of the host that it ran on.
 * @param hostBits undefined if that host is unknown
 */
export function withWidthOfHost<Machine extends GuestHardware>(
  machine: Machine,
  hostBits: number | undefined,
  memoryBytes: number,
): Machine {
  if (machine.addressBits !== undefined || hostBits === undefined) return machine;
  return takesWidthOfHost(machine, memoryBytes) ? { ...machine, addressBits: hostBits } : machine;
}
