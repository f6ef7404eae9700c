/** An agent with simulated machines and a manual clock. */
import assert from "node:assert/strict";
import type { MaterializedImage } from "#model/image/image.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { LaunchRequest, Machine, RecoveredMachine, Runtime } from "#runtime/runtime.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import { createFakeControlPlane, type FakeControlPlane, noPeerNodes } from "#test/support/agent-fixtures.ts";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createTimedHost } from "#test/support/simulated-hosts.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { type Agent, type AgentOptions, createAgent } from "#agent/agent.ts";
import { readHostTotals } from "#agent/usage/host-totals.ts";
import { noCharts } from "./memory-history.ts";
import { strictTasks } from "./strict-tasks.ts";

export interface AgentBench {
  readonly clock: ManualClock;
  readonly telemetry: MemoryTelemetry;
  readonly controlPlane: FakeControlPlane;
  /** The agent uses this very object, so a test can replace its methods. */
  readonly runtime: Runtime;
  /** Fails if the VM has no guest. */
  guest(vmId: string): SimulatedGuest;
  readonly launches: LaunchRequest[];
  readonly removed: string[];
  readonly agent: Agent;
  /** Starts the agent with these assignments. */
  start(...assignments: VmAssignment[]): Promise<void>;
  assign(assignment: VmAssignment): Promise<void>;
  spans(...names: string[]): { name: string; traceId: string; parent: string | undefined }[];
}

export interface AgentBenchOptions extends Pick<AgentOptions, "openGuestEndpoint"> {
  readonly recovered?: readonly RecoveredMachine[];
  /** VMs whose memory an earlier daemon has saved. */
  readonly suspendedVmIds?: readonly string[];
  readonly materialize?: (signal: AbortSignal) => Promise<void>;
  readonly launch?: (request: LaunchRequest, signal: AbortSignal) => Promise<Machine>;
  readonly bootDelayMs?: number;
  /** Duration of a guest's shutdown. Default 50 ms. */
  readonly stopDelayMs?: number;
}

export function createAgentBench(
  t: { after(fn: () => Promise<void>): void },
  options: AgentBenchOptions = {},
): AgentBench {
  const { bootDelayMs = 200, stopDelayMs = 50 } = options;
  const clock = createManualClock();
  const telemetry = createMemoryTelemetry({ now: () => clock.now() });
  const controlPlane = createFakeControlPlane();
  const host = createTimedHost(clock, { launch: 20, boot: bootDelayMs, shutdown: stopDelayMs });
  const simulated = host.createRuntime(clock, strictTasks());
  const launches: LaunchRequest[] = [];
  const removed: string[] = [];
  const runtime: Runtime = {
    ...simulated,
    recover: async () => options.recovered ?? [],
    launch: async (request, signal) => {
      launches.push(request);
      return (options.launch ?? simulated.launch)(request, signal);
    },
    isSuspended: async (vmId) => options.suspendedVmIds?.includes(vmId) ?? simulated.isSuspended(vmId),
    remove: async (vmId) => {
      await simulated.remove(vmId);
      removed.push(vmId);
    },
  };
  const image: MaterializedImage = {
    digest: "",
    kernelPath: "/kernel",
    initrdPath: undefined,
    disk: undefined,
    commandLine: "",
    guestAgent: true,
  };
  let instances = 0;
  const agent = createAgent({
    registration: () => aRegistration(),
    instanceId: "run-1",
    charts: noCharts,
    capabilities: {
      driver: "simulated",
      accelerator: "none",
      acceleratorReason: "",
      kvmUsable: undefined,
      hypervisorVersion: "",
      machineType: "none",
    },
    runtime,
    images: {
      keptManifests: async () => [],
      materialize: async (_manifest, signal) => {
        await options.materialize?.(signal);
        return image;
      },
    },
    controlPlane,
    peerNodes: noPeerNodes,
    openGuestEndpoint: options.openGuestEndpoint,
    clock,
    readUptimeMs: () => clock.monotonicMs(),
    readHostTotals,
    random: () => 0.5,
    newInstanceId: () => `run-${instances++}`,
    telemetry,
  });
  t.after(async () => {
    const stopping = agent.stop({ timeoutMs: 100 });
    await clock.advance(1000);
    await stopping;
  });
  return {
    clock,
    telemetry,
    controlPlane,
    runtime,
    guest: (vmId) => host.guests.get(vmId) ?? assert.fail(`VM ${vmId} has no guest`),
    launches,
    removed,
    agent,
    async start(...assignments) {
      controlPlane.send({ kind: "snapshot", assignments, statuses: [] });
      await agent.start();
      await clock.advance(1000);
    },
    async assign(assignment) {
      controlPlane.send({ kind: "assigned", assignment });
      await clock.advance(1000);
    },
    spans: (...names) =>
      names.flatMap((name) =>
        telemetry.spansNamed(name).map(({ traceId, parentSpanId }) => ({
          name,
          traceId,
          parent: telemetry.spans.find((span) => span.spanId === parentSpanId)?.name ?? parentSpanId,
        })),
      ),
  };
}
