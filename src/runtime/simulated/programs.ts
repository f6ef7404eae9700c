/** Changes the programs of a simulated guest that runs. */
import { BlixardError } from "#base/errors.ts";
import { withProgramsOf } from "#disks/qemu/vm-description.ts";
import type { MachinePrograms } from "../machine-programs.ts";
import type { Daemon } from "./daemon.ts";
import type { Guest } from "./guest.ts";

export function createPrograms(daemon: Daemon, guest: Guest): MachinePrograms {
  const { host } = daemon;

  async function call(signal: AbortSignal): Promise<void> {
    await daemon.callHypervisor(guest);
    while (guest.isHung || guest.state === "halted")
      await daemon.wait("boot", signal).then(() => guest.refuseWhenGone());
    signal.throwIfAborted();
  }

  return {
    current: async () => guest.request,
    async prepare(request, signal) {
      await call(signal);
      if (host.refusesPlan?.(request) === true) throw new BlixardError("GUEST_REQUEST_FAILED", "a root cannot be made");
    },
    async apply(request, signal) {
      await call(signal);
      guest.followPlan(request);
      // The guest has its new programs before its daemon knows that.
      await daemon.wait("shutdown", signal);
      await daemon.beforeChange(signal);
      const directory = host.files.vms.get(guest.vmId);
      if (directory?.description !== undefined && !guest.hasEnded)
        directory.description = withProgramsOf(directory.description, request);
    },
    list: (signal) => call(signal).then(() => [...guest.programs.values()]),
    async listListening(programs, signal) {
      await call(signal);
      return programs.filter((name) => guest.programs.get(name)?.isListening === true);
    },
  };
}
