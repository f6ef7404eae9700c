/** A control plane in memory for an agent. The test sets the assignments and reads the reports. */
import type { AssignmentEvent, ControlPlane, PeerNodes } from "#agent/control-plane.ts";
import { BlixardError } from "#base/errors.ts";
import type { ImageManifest } from "#model/image/image.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmExit, VmExitCause } from "#model/vm/vm-exit.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { createMachineEvents } from "#runtime/machine-events.ts";
import type { Machine, MachineUsage } from "#runtime/runtime.ts";
import { createSimulatedChannel } from "#runtime/simulated/simulated-channel.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { anImage, aSavedMachine } from "./store-fixtures.ts";

export interface FakeControlPlane extends ControlPlane {
  readonly reports: readonly VmStatus[];
  readonly registrations: number;
  lastReport(vmId: string): VmStatus | undefined;
  send(event: AssignmentEvent): void;
  /** From the last registration. */
  readonly absenceMs: number | undefined;
  /** Adds other nodes. */
  growCluster(): void;
  /** From the next heartbeat on, the node is to hold a lease of this length. Before: 15 s. */
  changeLease(ttlMs: number): void;
  /** Lets this call fail with the error. Undefined: it succeeds again. */
  fail(
    call: "register" | "heartbeat" | "reportStatus" | "resolveImage" | "readVmSecrets" | "permitJobStart",
    error: BlixardError | undefined,
  ): void;
}

export function createFakeControlPlane(image: ImageManifest = anImage()): FakeControlPlane {
  const reports: VmStatus[] = [];
  const failures = new Map<string, BlixardError>();
  const events: AssignmentEvent[] = [];
  let wake: () => void = () => {};
  let registrations = 0;
  let mustFence = false;
  let announcedAbsenceMs: number | undefined;
  let wantedTtlMs = 15_000;
  let heldTtlMs = wantedTtlMs;

  function grant(leaseId: string): LeaseGrant {
    const ttlMs = Math.min(heldTtlMs, wantedTtlMs);
    const registerAgain = heldTtlMs !== wantedTtlMs;
    return {
      leaseId,
      ttlMs,
      mustFence,
      servers: [],
      serverPart: undefined,
      registerAgain,
      accessRevision: 0n,
    };
  }

  function check(call: string): void {
    const failure = failures.get(call);
    if (failure !== undefined) throw failure;
  }

  return {
    reports,
    get registrations() {
      return registrations;
    },
    lastReport: (vmId) => reports.findLast((status) => status.vmId === vmId),
    send(event) {
      events.push(event);
      wake();
    },
    fail(call, error) {
      if (error === undefined) failures.delete(call);
      else failures.set(call, error);
    },
    growCluster() {
      mustFence = true;
    },
    changeLease(ttlMs) {
      wantedTtlMs = ttlMs;
    },
    get absenceMs() {
      return announcedAbsenceMs;
    },
    async register(_registration, absenceMs) {
      check("register");
      registrations++;
      heldTtlMs = wantedTtlMs;
      announcedAbsenceMs = absenceMs;
      return grant(`lease-${registrations}`);
    },
    async heartbeat(leaseId) {
      check("heartbeat");
      return grant(leaseId);
    },
    async *watchAssignments(signal) {
      while (!signal.aborted) {
        const event = events.shift();
        if (event !== undefined) yield event;
        else {
          await new Promise<void>((resolve) => {
            wake = resolve;
            signal.addEventListener("abort", () => resolve(), { once: true });
          });
        }
      }
    },
    async reportStatus({ status }) {
      check("reportStatus");
      reports.push(status);
    },
    // The VM stays. The assignment says so later.
    endMigration: async () => true,
    changeDiskCopy: async () => true,
    changeVolume: async () => true,
    async readVmSecrets() {
      check("readVmSecrets");
      return { PASSWORD: Buffer.from("example") };
    },
    async permitJobStart() {
      check("permitJobStart");
      return true;
    },
    askRestartTurn: async () => ({}),
    findLogDestination: async () => ({ kind: "discard" }),
    listSpareImages: async () => [],
    listImageDeletions: async () => [],
    listImages: async () => [image],
    async *watchObjects() {},
    async resolveImage() {
      check("resolveImage");
      return image;
    },
  };
}

export const createTrace: TraceContext = { traceId: "a".repeat(32), spanId: "b".repeat(16), sampled: true };

export function anAssignment(
  overrides: Partial<Omit<VmAssignment, "spec">> = {},
  spec: VmSpecInput = {},
): VmAssignment {
  return {
    vmId: "vm-1",
    project: "default",
    vmName: "web",
    spec: parseVmSpec({ image: "demo", ...spec }),
    desiredState: "running",
    generation: 1,
    restartGeneration: 0,
    force: false,
    cause: createTrace,
    origin: createTrace,
    operationId: "operation-1",
    operationKind: "create",
    operationTimeMs: 1_700_000_000_000,
    imageDigest: anImage().digest,
    imageDiskBytes: 0,
    role: "primary",
    epoch: 1,
    diskSets: [],
    ...overrides,
  };
}

export interface MachineScript {
  readonly vmId: string;
  /** The guest never reports that it is ready. */
  readonly silent?: boolean;
  /** Default: true. */
  readonly mustReport?: boolean;
  /** The guest ignores requests to shut down. */
  readonly stubborn?: boolean;
  readonly onShutdown?: (force: boolean) => void;
  readonly setLimits?: Machine["setLimits"];
  readonly usage?: () => Promise<MachineUsage>;
}

/** A simulated machine, which can also misbehave. */
export function aMachine(script: MachineScript): Machine {
  const { vmId } = script;
  const stream = createMachineEvents();
  const gone = Promise.withResolvers<VmExit>();
  const end = (cause: VmExitCause): Promise<VmExit> => {
    const exit = { cause, exitCode: undefined, signal: "SIGKILL", timeMs: 1_700_000_100_000, detail: "" };
    stream.push({ kind: "exited", exit });
    gone.resolve(exit);
    return gone.promise;
  };
  if (script.silent !== true) {
    stream.push({ kind: "ready", source: "guest", boot: undefined, timeMs: 1_700_000_000_000 });
  }
  return {
    vmId,
    instanceId: `run-of-${vmId}`,
    startTimeMs: 1_699_999_000_000,
    uptimeMs: () => 1_000_000,
    pid: 42,
    publishedPorts: [],
    events: stream.events,
    migration: {
      state: { machine: aSavedMachine(), bootMs: 0 },
      hasDisks: () => false,
      send: () => Promise.reject(new Error("not asked for here")),
      openArrival: () => Promise.reject(new Error("not asked for here")),
      arrive: async () => {},
      publishPorts: async () => {},
    },
    diskCopy: {
      prepare: async () => {},
      takeOver: async () => {},
      scrub: async () => [],
      atRest: async () => undefined,
      wasBegun: async () => false,
      isFilled: async () => false,
      begin: () => Promise.reject(new Error("not asked for here")),
      beginNext: () => Promise.reject(new Error("not asked for here")),
      keepNext: () => Promise.reject(new Error("not asked for here")),
      keep: () => Promise.reject(new Error("not asked for here")),
      end: async () => {},
    },
    freeze: undefined,
    setLease: async () => undefined,
    thaw: async () => {},
    pause: async () => {},
    resume: async () => {},
    async shutdown({ force }) {
      script.onShutdown?.(force);
      return { forced: force, exit: await (script.stubborn === true && !force ? gone.promise : end("killed")) };
    },
    kill: end,
    mustReport: script.mustReport ?? true,
    readinessSoFar: "qemu_agent",
    deletePreviousRoots: async () => undefined,
    hindrance: async () => undefined,
    setLimits: script.setLimits ?? (async () => undefined),
    usage: script.usage ?? (() => Promise.reject(new Error("not asked for here"))),
    console: () => Promise.reject(new Error("not asked for here")),
    ssh: () => Promise.reject(new Error("not asked for here")),
    guest: createSimulatedChannel(createSystemClock(), 0, new AbortController().signal),
  };
}

/** A node without others. */
export const noPeerNodes: PeerNodes = {
  prepareMigration: () => Promise.reject(new BlixardError("NODE_UNREACHABLE", "there is no other node")),
  appendLog: () => Promise.reject(new BlixardError("NODE_UNREACHABLE", "there is no other node")),
  connect: () => () => Promise.reject(new Error("not asked for here")),
  ping: async () => ({}),
};
