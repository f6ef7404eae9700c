/** A QEMU runtime for one test, with directories, a guardian and the demo image. `end` removes all of it. */
import { randomUUID } from "node:crypto";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, before, beforeEach } from "node:test";
import { type GuardianState, readGuardianState } from "#guardian/state-file.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { findCacheDir } from "#config/paths.ts";
import type { GuestInterfaces } from "#network/guest-interface.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { readVmLog } from "#agent/log/read-log.ts";
import { GUEST_RUNTIME_DIR, packagePath } from "#config/paths.ts";
import { createQemuRuntime, type QemuRuntime } from "#runtime/qemu/qemu-runtime.ts";
import type { LaunchRequest, Machine, MachineEvent, Runtime, RuntimeCapabilities } from "#runtime/runtime.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { demoImage } from "./demo-image.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "./memory-telemetry.ts";
import { DEADLINE_MS, waitFor } from "./wait-for.ts";
import { guardianEntryPath } from "./guardian-entry.ts";
import { createEgressGuard, type EgressGuard } from "#network/egress/egress-guard.ts";

export const testTools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };
export const testTrace: TraceContext = { traceId: "1".repeat(32), spanId: "2".repeat(16), sampled: true };
export const isRoot = process.getuid?.() === 0;
/** The only other node of a scene's cluster. */
export const OTHER_NODE = "192.168.77.3";
export const testCopyPorts = { host: "127.0.0.1", first: 17_000, count: 1_000 };
export const never = new AbortController().signal;

/** `BLIXARD_TEST_MACHINE=microvm` runs all these tests on the machine that guests have with KVM. */
const machine = process.env["BLIXARD_TEST_MACHINE"] === "microvm" ? "microvm" : "auto";

export interface QemuScene {
  readonly root: string;
  readonly vmsDir: string;
  readonly telemetry: MemoryTelemetry;
  /** The runtime of another daemon with the same data. */
  startRuntime(
    qemuBinary?: string,
    accelerator?: "auto" | "tcg",
    privateNetworks?: GuestInterfaces,
  ): Promise<{ readonly runtime: QemuRuntime; readonly capabilities: RuntimeCapabilities }>;
  guardianState(): Promise<GuardianState | undefined>;
  end(): Promise<void>;
}

/** @param existing the root of a scene in another process */
export async function createQemuScene(existing?: string): Promise<QemuScene> {
  const root = existing ?? (await mkdtemp(join(tmpdir(), "blixard-qemu-")));
  const telemetry = createMemoryTelemetry();
  const runtimes: Runtime[] = [];
  const guards: EgressGuard[] = [];
  const guardianState = (): Promise<GuardianState | undefined> => readGuardianState(join(root, "data", "guardian"));
  return {
    root,
    vmsDir: join(root, "data", "vms"),
    telemetry,
    async startRuntime(qemuBinary = "qemu-system-x86_64", accelerator = "auto", privateNetworks) {
      const [clock, runDir] = [createSystemClock(), join(root, "run")];
      const egressGuard = createEgressGuard({ tools: testTools, isRoot, runDir, clock, ...telemetry });
      guards.push(egressGuard);
      const runtime = createQemuRuntime({
        guestRuntimeDir: packagePath(GUEST_RUNTIME_DIR),
        dataDir: join(root, "data"),
        runDir,
        guardianProgram: { entryPath: guardianEntryPath },
        qemuBinary,
        tools: testTools,
        accelerator,
        machine,
        copyPorts: testCopyPorts,
        ownPorts: [],
        egressGuard,
        ...(privateNetworks && { privateNetworks }),
        isRoot,
        clock,
        telemetry,
      });
      runtimes.push(runtime);
      const capabilities = await runtime.start();
      await egressGuard.follow({ nodeAddresses: [OTHER_NODE], tunnelPorts: [], servedPorts: [] });
      return { runtime, capabilities };
    },
    guardianState,
    async end() {
      for (const runtime of runtimes) await runtime.stop();
      for (const guard of guards) await guard.stop();
      const state = await guardianState();
      if (state !== undefined) await endProcess(state.identity, { graceMs: 10_000 });
      await rm(root, { recursive: true, force: true });
    },
  };
}

/** For a suite: one image for all tests, and a separate scene for each. */
export function useQemuScenes(): { readonly image: MaterializedImage; readonly scene: QemuScene } {
  let image: MaterializedImage;
  let scene: QemuScene;
  before(async () => {
    image = await testImage();
  });
  beforeEach(async () => {
    scene = await createQemuScene();
  });
  afterEach(() => scene.end());
  return {
    get image() {
      return image;
    },
    get scene() {
      return scene;
    },
  };
}

/** The demo image as the image store would pass it on. */
export async function testImage(): Promise<MaterializedImage> {
  const { kernelPath, initrdPath, commandLine } = await demoImage();
  return { digest: "sha256:demo", kernelPath, initrdPath, disk: undefined, commandLine, guestAgent: true };
}

export function launchRequest(
  image: MaterializedImage,
  spec: Partial<VmSpec> = {},
  more: Partial<LaunchRequest> = {},
): LaunchRequest {
  const defaults = parseVmSpec({ image: "demo", memoryBytes: 128 * 1024 * 1024, restartPolicy: "never" });
  return {
    vmId: randomUUID(),
    project: "default",
    vmName: "web-1",
    instanceId: randomUUID(),
    spec: { ...defaults, ...spec },
    image,
    trace: testTrace,
    forgetsMemory: false,
    hasDisks: false,
    ...more,
  };
}

/** Saves a guest and keeps its files, as the image store does. */
export async function saveTemplate(
  { root }: QemuScene,
  runtime: Runtime,
  vmId: string,
  { image, spec }: { readonly image: MaterializedImage; readonly spec: VmSpec },
): Promise<MaterializedImage> {
  await using saved = await runtime.save(vmId, never);
  const directory = join(root, "template");
  await mkdir(directory, { recursive: true });
  const data = Buffer.concat(await Array.fromAsync(saved.data));
  let start = 0;
  for (const { role, sizeBytes } of saved.files) {
    // As in the store of images.
    await rm(join(directory, role), { force: true });
    await writeFile(join(directory, role), data.subarray(start, start + sizeBytes), { mode: 0o444 });
    start += sizeBytes;
  }
  const paths = { memoryPath: join(directory, "memory"), devicesPath: join(directory, "devices") };
  const disk = image.disk && { ...image.disk, path: join(directory, "disk") };
  return { ...image, disk, digest: "sha256:template", guest: { fromImage: false, ...saved.guest, spec, ...paths } };
}

export async function nextEvent(events: AsyncIterator<MachineEvent>): Promise<MachineEvent> {
  const result = await events.next();
  if (result.done === true) throw new Error("the events ended");
  return result.value;
}

export async function exitOf(machine: Machine): Promise<VmExit> {
  for await (const event of machine.events) if (event.kind === "exited") return event.exit;
  throw new Error("the events ended without an exit");
}

export async function logTextOf(runtime: Runtime, vmId: string): Promise<string> {
  const chunks = await Array.fromAsync(
    readVmLog(
      { logFiles: runtime.logFiles, vmId, epoch: 1, clock: createSystemClock() },
      { follow: false, tailBytes: 0 },
      never,
    ),
  );
  return Buffer.concat(chunks.map((chunk) => chunk.data)).toString();
}

/** Types a line into the guest's shell. Returns the console's output until it is done. */
export async function runInGuest(runtime: Runtime, machine: Machine, line: string): Promise<string> {
  await using console = await machine.console(AbortSignal.timeout(DEADLINE_MS));
  // The guest of a template may have shown its prompt before it was saved.
  await console.write(Buffer.from("\n"));
  const hasShell = async (): Promise<boolean> => (await logTextOf(runtime, machine.vmId)).includes("/ # ");
  await waitFor("the shell on the console", hasShell);
  await console.write(Buffer.from(`${line}; echo E''ND\n`));
  let seen = "";
  for await (const chunk of console.output) {
    seen += Buffer.from(chunk).toString();
    if (seen.includes("END")) return seen;
  }
  throw new Error(`the console ended: ${seen}`);
}

/** A busy guest gets the time late, and then again. */
export async function waitForRightTime(runtime: Runtime, machine: Machine): Promise<void> {
  const toleranceMs = 5_000;
  await waitFor("the guest's clock to be right", async () => {
    const askedMs = Date.now();
    const output = await runInGuest(runtime, machine, "date +now=%s");
    const guestMs = Number(/^now=(\d+)/m.exec(output)?.[1]) * 1000;
    return guestMs > askedMs - toleranceMs && guestMs < Date.now() + toleranceMs;
  });
}
