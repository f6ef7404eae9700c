/** The limits of a VM that can change while its guest runs. Pure. */
import type { VmSpecValues } from "./vm-fields.ts";

export const limitFields = ["cpuLimit", "diskIops", "diskBandwidthBytes"] as const;

export type VmLimits = Pick<VmSpecValues, (typeof limitFields)[number]>;

export function limitsOf({ cpuLimit, diskIops, diskBandwidthBytes }: VmLimits): VmLimits {
  return { cpuLimit, diskIops, diskBandwidthBytes };
}

export function haveSameLimits(one: VmLimits, other: VmLimits): boolean {
  return limitFields.every((name) => one[name] === other[name]);
}
