/** Starts the configured runtime: connects to the guardian or starts it, and tests the host. */
import { GUEST_RUNTIME_DIR, packagePath } from "#config/paths.ts";
import { copyPortsOf } from "#config/schema.ts";
import { join, resolve } from "node:path";
import { createEgressGuard, type EgressGuard } from "#network/egress/egress-guard.ts";
import { removeKillSwitch } from "#network/egress/kill-switch.ts";
import type { PlaneWithTaps } from "#network/guest-taps.ts";
import type { NetworkPlane, NetworkSupport } from "#network/network-plane.ts";
import { readUptimeSeconds } from "#process/identity.ts";
import { copyResolver, RESOLVER_REFRESH_MS } from "#process/jail/resolver-copy.ts";
import { withPreparedGuests } from "#runtime/qemu/prepared-guests.ts";
import { createQemuRuntime } from "#runtime/qemu/qemu-runtime.ts";
import type { Runtime, RuntimeCapabilities } from "#runtime/runtime.ts";
import { createSimulatedHost } from "#runtime/simulated/create-simulated-host.ts";
import { planOwnPorts } from "../addresses/own-ports.ts";
import { guardianEntry } from "../guardian-program.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { createNetworks } from "./create-networks.ts";

export interface NodeRuntime {
  readonly runtime: Runtime;
  readonly capabilities: RuntimeCapabilities;
  /** It has been started. */
  readonly networks: PlaneWithTaps;
  readonly networkSupport: NetworkSupport;
  /** Undefined: nothing checks where guests connect. */
  readonly egressGuard: EgressGuard | undefined;
}

const STOP_TIMEOUT_MS = 5_000;

/** @throws BlixardError TOOL_MISSING, GUARDIAN_UNAVAILABLE, HYPERVISOR_FAILED, CONFIG_INVALID */
export async function startRuntime(environment: StartEnvironment, lifecycle: Lifecycle): Promise<NodeRuntime> {
  const { config, runDirectory } = environment;
  const runDir = resolve(runDirectory);
  const egressGuard = config.runtime.unguardedEgress
    ? undefined
    : createEgressGuard({ ...environment, metrics: environment.telemetry.metrics, runDir });
  lifecycle.started("egress guard", () => egressGuard?.stop(), STOP_TIMEOUT_MS);
  // Nobody would restore the rules for which the switch of an earlier daemon waits.
  if (egressGuard === undefined) await removeKillSwitch(runDir);
  keepResolverCopy(environment, lifecycle);
  const networks = await createNetworks(environment, egressGuard);
  const runtime = createRuntime(environment, networks, egressGuard);
  lifecycle.started("private networks", () => networks.stop(), STOP_TIMEOUT_MS);
  // The runtime is registered first, because a failed start may have created a guardian.
  lifecycle.started("runtime", () => runtime.stop(), STOP_TIMEOUT_MS);
  // Both must have ended before an error is reported, so that they can be stopped.
  const starts = [runtime.start(), networks.start()] as const;
  await Promise.allSettled(starts);
  const [capabilities, networkSupport] = await Promise.all(starts);
  return { runtime, capabilities, networks, networkSupport, egressGuard };
}

/** Programs in the jail outlive the daemon, and look up names as the host does. */
function keepResolverCopy({ clock, runDirectory, telemetry }: StartEnvironment, lifecycle: Lifecycle): void {
  const warning = "guests may not follow a change of the host's name servers";
  const copies = telemetry.tasks.repeat({ name: "resolver", warning, clock }, async () => {
    copyResolver(resolve(runDirectory));
    return RESOLVER_REFRESH_MS;
  });
  lifecycle.start("copy of the resolver", copies);
}

function createRuntime(
  environment: StartEnvironment,
  networks: NetworkPlane,
  egressGuard: EgressGuard | undefined,
): Runtime {
  const { config, clock, runDirectory } = environment;
  const { driver, qemuBinary, accelerator, machine, guardian, warmStart } = config.runtime;
  if (driver === "simulated") {
    const readUptimeMs = (): number => readUptimeSeconds() * 1000;
    const host = createSimulatedHost({ clock, readUptimeMs, endsWithDaemon: true });
    return host.createRuntime(clock, environment.telemetry.tasks);
  }
  const runtime = createQemuRuntime({
    ...environment,
    dataDir: config.node.dataDir,
    runDir: runDirectory,
    guardianProgram: guardian === "service" ? undefined : { entryPath: guardianEntry() },
    guestRuntimeDir: packagePath(GUEST_RUNTIME_DIR),
    qemuBinary,
    accelerator,
    machine,
    egressGuard,
    ownPorts: planOwnPorts(config),
    copyPorts: copyPortsOf(config),
    reservedMemoryBytes: config.node.reserved.memoryBytes,
    logBytes: config.history.logLimitBytes,
    privateNetworks: networks.guests,
  });
  return withPreparedGuests(runtime, {
    ...environment,
    directory: join(resolve(config.node.dataDir), "prepared"),
    warmStart,
    availableMemoryBytes: () => process.availableMemory(),
  });
}
