/** The baseline of a simulated disk set, as in `qemu/baseline-file.ts`. */
import type { Daemon } from "#runtime/simulated/daemon.ts";
import type { Baseline, SenderFiles } from "../ports.ts";
import { rangeOfBlock } from "./disk-data.ts";
import type { VmDirectory } from "./host-files.ts";

export function readBaseline(directory: VmDirectory | undefined): Baseline | undefined {
  if (directory?.baseline === undefined) return undefined;
  const { epoch, instanceId, disks } = directory.baseline;
  const suspects = disks.flatMap(({ name, file }, index) => {
    const regions = instanceId === undefined ? [] : directory.activityLog?.get(index);
    const isKnown = regions !== undefined && file !== undefined && directory.files.get(name) === file;
    return isKnown ? { disk: name, ranges: [...regions].map(rangeOfBlock) } : [];
  });
  return { epoch, instanceId, suspects };
}

export function createBaselineFiles(
  daemon: Daemon,
  vmId: string,
): Pick<SenderFiles, "writeBaseline" | "removeBaseline"> {
  const { files } = daemon.host;
  return {
    async writeBaseline(baseline) {
      await daemon.beforeChange();
      const directory = files.directoryOf(vmId);
      const disks = baseline.disks.map(({ name }) => ({ name, file: directory.files.get(name) }));
      directory.baseline = { ...baseline, disks };
    },
    async removeBaseline() {
      const directory = files.vms.get(vmId);
      if (directory?.baseline === undefined) return;
      await daemon.beforeChange();
      directory.baseline = undefined;
    },
  };
}
