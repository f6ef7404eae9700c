/** Formats the usage of VMs and nodes for humans. The texts are empty for figures that are not known. */
import { approximateSize } from "#base/quantity.ts";
import type { GetVmUsageResponse, VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import { spaceText } from "./file-system-texts.ts";

/** As in top, 100% is one CPU. */
export function cpuText(cpus: number | undefined): string {
  return cpus === undefined ? "" : `${(cpus * 100).toFixed(cpus < 0.0995 ? 1 : 0)}%`;
}

export function bytesText(bytes: number | undefined): string {
  return bytes === undefined ? "" : approximateSize(bytes);
}

export function rateText(bytesPerSecond: number | undefined): string {
  return bytesPerSecond === undefined ? "" : `${approximateSize(bytesPerSecond)}/s`;
}

export function perSecondText(rate: number): string {
  return `${rate.toLocaleString("en", { maximumSignificantDigits: rate < 10 ? 2 : 3 })}/s`;
}

export function latencyText(seconds: number | undefined): string {
  if (seconds === undefined) return "";
  return seconds < 1 ? `${Number((seconds * 1000).toPrecision(2))} ms` : `${Number(seconds.toPrecision(2))} s`;
}

export function loadText(load: number | undefined): string {
  return load?.toFixed(2) ?? "";
}

/** `41 MiB of 112 MiB`. Only the guest's figure is a part of the VM's memory: the host's includes the hypervisor. */
export function guestMemoryText({ usage, memoryLimitBytes }: VmUsage): string {
  const used = bytesText(usage?.guestMemoryBytes);
  return used && `${used} of ${bytesText(memoryLimitBytes)}`;
}

/** Names and values for the details of a VM. */
export function usageProperties({ current, fileSystems }: GetVmUsageResponse): readonly (readonly [string, string])[] {
  const usage = current?.usage;
  if (usage === undefined) return [];
  const list = (parts: Readonly<Record<string, string>>): string =>
    Object.entries(parts)
      .flatMap(([words, text]) => (text === "" ? [] : words.replace("#", text)))
      .join(", ");
  return [
    [
      "CPU in use",
      list({
        "# of one CPU": cpuText(usage.cpu),
        "# waiting": cpuText(usage.cpuWait),
        "# held back by its limit": cpuText(usage.cpuThrottled || undefined),
        "load #": loadText(usage.load),
      }),
    ],
    [
      "Memory in use",
      list({ "# on the host": bytesText(usage.memoryBytes), "# in the guest": bytesText(usage.guestMemoryBytes) }),
    ],
    [
      "Disk traffic",
      list({
        "# read": rateText(usage.diskReadBytesPerSecond),
        "# written": rateText(usage.diskWriteBytesPerSecond),
        "# for each operation": latencyText(usage.diskLatencySeconds),
      }),
    ],
    [
      "Network traffic",
      list({
        "# in": rateText(usage.networkReceiveBytesPerSecond),
        "# out": rateText(usage.networkTransmitBytesPerSecond),
      }),
    ],
    ...fileSystems.map((each) => ["File system", `${each.mountPoint}: ${spaceText(each)}`] as const),
  ];
}
