/** Turns the totals of two readings into the figures of the time between them. Pure. */
import { sumOfKnown, type Usage, type UsageFigure } from "#model/usage.ts";
import type { GuestFigures } from "#runtime/guest-channel.ts";
import type { DiskUsage, MachineUsage } from "#runtime/runtime.ts";

export interface VmTotals {
  readonly usage: MachineUsage;
  /** Undefined without an agent that answers. */
  readonly guest: GuestFigures | undefined;
}

export interface HostTotals {
  readonly cpus: number;
  /** Time in which its processors were busy. */
  readonly cpuSeconds: number;
  readonly memoryLimitBytes: number;
  readonly memoryBytes: number;
  readonly load: number;
}

/** The host counts the bytes of a tap interface. Only the guest can count those of QEMU's user network. */
export function networkOf({ usage, guest }: VmTotals): MachineUsage["network"] {
  return usage.network ?? guest?.network;
}

/** @param before undefined: only the present values are known */
export function vmUsageBetween(before: VmTotals | undefined, after: VmTotals, seconds: number): Usage {
  const rate = (total: (totals: VmTotals) => number | undefined): number | undefined =>
    rateOf(before && total(before), total(after), seconds);
  // Disks come and go while a guest runs, so each is compared with itself.
  const diskRate = (total: (disk: DiskUsage) => number): number | undefined =>
    sumOfKnown(
      after.usage.disks.map(({ name }) =>
        rate(({ usage }) => sumOfKnown(usage.disks.filter((disk) => disk.name === name).map(total))),
      ),
    );
  const operations = diskRate((disk) => disk.readOperations + disk.writeOperations);
  const busy = diskRate((disk) => disk.readSeconds + disk.writeSeconds);
  const { guest } = after;
  return {
    cpu: rate(({ usage }) => usage.cpuSeconds.user + usage.cpuSeconds.system),
    cpuWait: rate(({ usage }) => usage.cpuWaitSeconds),
    cpuThrottled: rate(({ usage }) => usage.cpuThrottledSeconds),
    memoryBytes: after.usage.memoryResidentBytes,
    guestMemoryBytes: guest && Math.max(0, guest.memory.totalBytes - guest.memory.availableBytes),
    load: guest?.load[0],
    diskReadBytesPerSecond: diskRate((disk) => disk.readBytes),
    diskWriteBytesPerSecond: diskRate((disk) => disk.writtenBytes),
    diskOperationsPerSecond: operations,
    diskLatencySeconds: ratioOf(busy, operations),
    networkReceiveBytesPerSecond: rate((totals) => networkOf(totals)?.receivedBytes),
    networkTransmitBytesPerSecond: rate((totals) => networkOf(totals)?.sentBytes),
  };
}

export function nodeUsageBetween(
  before: HostTotals | undefined,
  after: HostTotals,
  seconds: number,
  vms: readonly Usage[],
): Usage {
  const sum = (figure: UsageFigure): number | undefined => sumOfKnown(vms.map((vm) => vm[figure]));
  const busy = sumOfKnown(vms.map((vm) => (vm.diskLatencySeconds ?? 0) * (vm.diskOperationsPerSecond ?? 0)));
  return {
    cpu: rateOf(before?.cpuSeconds, after.cpuSeconds, seconds),
    cpuWait: sum("cpuWait"),
    cpuThrottled: sum("cpuThrottled"),
    memoryBytes: after.memoryBytes,
    load: after.load,
    diskReadBytesPerSecond: sum("diskReadBytesPerSecond"),
    diskWriteBytesPerSecond: sum("diskWriteBytesPerSecond"),
    diskOperationsPerSecond: sum("diskOperationsPerSecond"),
    diskLatencySeconds: ratioOf(busy, sum("diskOperationsPerSecond")),
    networkReceiveBytesPerSecond: sum("networkReceiveBytesPerSecond"),
    networkTransmitBytesPerSecond: sum("networkTransmitBytesPerSecond"),
  };
}

/** Undefined if the total has begun again. */
function rateOf(before: number | undefined, after: number | undefined, seconds: number): number | undefined {
  return before === undefined || after === undefined || after < before ? undefined : ratioOf(after - before, seconds);
}

function ratioOf(part: number | undefined, whole: number | undefined): number | undefined {
  return part === undefined || whole === undefined || whole <= 0 ? undefined : part / whole;
}
