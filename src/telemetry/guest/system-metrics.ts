/** A guest's load, memory and file systems, with the names of the semantic conventions. Pure. */
import {
  systemFilesystemLimit,
  systemFilesystemUsage,
  systemMemoryLimit,
  systemMemoryLinuxAvailable,
  systemMemoryUsage,
  vmLoad,
} from "#gen/telemetry/metrics.ts";
import type { SystemFigures } from "../guest-port.ts";
import type { Measurement } from "../otlp/encode/encode-metrics.ts";
import type { AttributesOf, MetricDescriptor } from "../port.ts";

export function systemMeasurementsOf({ load, memory, fileSystems }: SystemFigures): Measurement[] {
  return [
    point(vmLoad, load[0], { "blixard.vm.load_period": "1m" }),
    point(vmLoad, load[1], { "blixard.vm.load_period": "5m" }),
    point(vmLoad, load[2], { "blixard.vm.load_period": "15m" }),
    point(systemMemoryLimit, memory.totalBytes, {}),
    point(systemMemoryUsage, memory.totalBytes - memory.availableBytes, { "system.memory.state": "used" }),
    point(systemMemoryLinuxAvailable, memory.availableBytes, {}),
    ...fileSystems.flatMap(({ device, type, mountPoint, totalBytes, usedBytes, availableBytes }) => {
      const which = {
        "system.device.name": device,
        "system.filesystem.type": type,
        "system.filesystem.mountpoint": mountPoint,
      };
      const reservedBytes = totalBytes - usedBytes - availableBytes;
      return [
        point(systemFilesystemLimit, totalBytes, which),
        point(systemFilesystemUsage, usedBytes, { ...which, "system.filesystem.state": "used" }),
        point(systemFilesystemUsage, availableBytes, { ...which, "system.filesystem.state": "free" }),
        point(systemFilesystemUsage, reservedBytes, { ...which, "system.filesystem.state": "reserved" }),
      ];
    }),
  ];
}

function point<D extends MetricDescriptor>(descriptor: D, value: number, attributes: AttributesOf<D>): Measurement {
  return { descriptor, value: Math.max(0, value), attributes: attributes as Measurement["attributes"] };
}
