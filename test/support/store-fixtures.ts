/** Records for tests of the store. */
import type { ImageFile, ImageManifest, SavedMachine } from "#model/image/image.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { VmSpec, VmStatus } from "#model/vm/vm.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import type { ImageRequest } from "#store/repositories/image-repository.ts";
import type { CreateVm } from "#store/repositories/vm-repository.ts";
import type { ReportOrder } from "#wire/vm-status-codec.ts";

export function anImage(overrides: Partial<ImageManifest> = {}): ImageManifest {
  return {
    project: "default",
    name: "demo",
    digest: `sha256:${"ab".repeat(32)}`,
    files: [
      {
        role: "kernel",
        sizeBytes: 5,
        sha256: "cd".repeat(32),
        diskFormat: undefined,
        firmware: undefined,
        virtualSizeBytes: undefined,
        chunkSizeBytes: 4_194_304,
        chunkSha256: ["cd".repeat(32)],
      },
    ],
    commandLine: "console=ttyS0",
    guestAgent: true,
    createTimeMs: 1_700_000_000_000,
    operationId: `import-${overrides.name ?? "demo"}`,
    ...overrides,
  };
}

export function aDiskFile(overrides: Partial<ImageFile> = {}): ImageFile {
  return {
    role: "disk",
    sizeBytes: 200_000,
    sha256: "ef".repeat(32),
    diskFormat: "qcow2",
    firmware: "bios",
    virtualSizeBytes: 1024 ** 3,
    chunkSizeBytes: 4_194_304,
    chunkSha256: ["ef".repeat(32)],
    ...overrides,
  };
}

export function aDeletion(overrides: Partial<ImageRequest> = {}): ImageRequest {
  return { project: "default", name: "demo", operationId: "delete-1", timeMs: 1_700_000_000_000, ...overrides };
}

export function aSpec(overrides: Partial<VmSpec> = {}): VmSpec {
  return { ...parseVmSpec({ image: "demo" }), ...overrides };
}

export function aCreateVm(overrides: Partial<CreateVm> = {}): CreateVm {
  return {
    project: "default",
    name: "web-1",
    spec: aSpec(),
    desiredState: "running",
    operationId: "operation-1",
    requestDigest: "12".repeat(32),
    timeMs: 1_700_000_000_000,
    trace: { traceId: "1".repeat(32), spanId: "2".repeat(16), sampled: true },
    caller: "user ada",
    ...overrides,
  };
}

export function aRegistration(overrides: Partial<NodeRegistration> = {}): NodeRegistration {
  return {
    id: "node-1",
    capacity: { vcpus: 8, memoryBytes: 8 * 1024 ** 3, diskBytes: 100 * 1024 ** 3 },
    version: "0.2.0",
    driver: "qemu",
    accelerator: "tcg",
    acceleratorReason: "there is no /dev/kvm",
    hypervisorVersion: "7.2.0",
    startTimeMs: 1_700_000_000_000,
    server: true,
    apiAddress: "10.0.0.1:7001",
    hostAddresses: ["10.0.0.1"],
    addresses: ["10.0.0.1"],
    ownPorts: [{ protocol: "tcp", first: 7001, last: 7001, purpose: "the API" }],
    routeListeners: [
      { scheme: "http", address: "0.0.0.0", port: 80 },
      { scheme: "https", address: "0.0.0.0", port: 443 },
    ],
    labels: {},
    metrics: {
      address: "node-1:9090",
      scheme: "http",
      path: "/metrics",
      job: "blixard/blixard",
      instance: "627cc493-f310-47de-96bd-71410b7dec09",
    },
    guestLease: { witnesses: [] },
    peerUrl: undefined,
    location: "boot-1 disk-1",
    ...overrides,
  };
}

let reports = 0;

/** Each is newer than the ones before it. */
export function aReportOrder(instanceId = "daemon-1"): ReportOrder {
  return { instanceId, sequence: ++reports };
}

export function aStatus(overrides: Partial<VmStatus> = {}): VmStatus & { readonly nodeId: string } {
  return {
    vmId: "vm-1",
    epoch: 1,
    state: "running",
    reason: "guest_ready",
    message: "the guest reported ready",
    stateTimeMs: 1_700_000_000_000,
    observedGeneration: 1,
    observedRestartGeneration: 0,
    restarts: 0,
    reboots: 0,
    hasDisks: true,
    hasSavedMemory: false,
    driver: "qemu",
    accelerator: "tcg",
    readiness: "guest",
    startTimeMs: 1_700_000_000_000,
    publishedPorts: [],
    lastExit: undefined,
    nextRestartTimeMs: undefined,
    errorCode: undefined,
    snapshots: [],
    removed: false,
    ...overrides,
    nodeId: overrides.nodeId ?? "node-1",
  };
}

export function aSavedMachine(overrides: Partial<SavedMachine> = {}): SavedMachine {
  const machine = { hypervisorVersion: "7.2", accelerator: "tcg", machineType: "microvm", cpu: "qemu64" } as const;
  const devices = { balloon: false, generationId: "", watchdog: false, networkQueues: 1, vhost: false };
  return { ...machine, tscKhz: 0, hasBaggage: false, devices, ...overrides };
}
