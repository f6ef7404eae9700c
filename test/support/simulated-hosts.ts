/** Simulated hosts for tests of the layers above the runtime. */
import type { Clock } from "#base/clock.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import type { LaunchRequest, Runtime } from "#runtime/runtime.ts";
import { createSimulatedHost } from "#runtime/simulated/create-simulated-host.ts";
import type { SimulatedHost, SimulatedWork } from "#runtime/simulated/simulated-host.ts";
import { strictTasks } from "./strict-tasks.ts";

/** Work without a duration takes no time. */
export function createTimedHost(clock: Clock, durationsMs: Partial<Record<SimulatedWork, number>>): SimulatedHost {
  return createSimulatedHost({ clock, durationOf: (work) => durationsMs[work] ?? 0, endsWithDaemon: true });
}

/** The VM has one persistent disk, `data`, and its image has none. */
export function aLaunchRequest(vmId: string, settings: Partial<VmSpecInput> = {}): LaunchRequest {
  const disks = [{ name: "data", sizeBytes: 1 << 20, kind: "persistent" }];
  return {
    vmId,
    project: "default",
    vmName: vmId,
    instanceId: `${vmId}-1`,
    spec: parseVmSpec({ image: "demo", disks, ...settings }),
    image: {
      digest: "",
      kernelPath: "/kernel",
      initrdPath: undefined,
      disk: undefined,
      commandLine: "",
      guestAgent: true,
    },
    trace: undefined,
    forgetsMemory: false,
    hasDisks: false,
  };
}

/** The VM has run on this host, and is stopped. */
export async function createRuntimeWithDisks(clock: Clock, vmId: string): Promise<Runtime> {
  const runtime = createTimedHost(clock, {}).createRuntime(clock, strictTasks());
  const machine = await runtime.launch(aLaunchRequest(vmId), new AbortController().signal);
  await machine.shutdown({ timeoutMs: 0, force: true });
  return runtime;
}
