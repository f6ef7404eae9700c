/**
 * Guests that this node boots and saves in advance, so that later VMs continue from them instead of booting.
 *
 *   a VM boots, though a prepared guest could replace that ─► when it is ready: boot another guest, save it, delete it
 *   the next VM of this kind ─► continues from the files in <data>/prepared/<key>, as from a template
 *
 * The guest that is saved is never one of a user, so it contains nothing that a VM has done.
 *
 * Processors and versions of QEMU differ between nodes, so the saved guest of a template cannot fit all, and VMs may
 * still use its files. A node that cannot use it therefore keeps a copy of its own, which the cluster does not know.
 */
import { randomUUID } from "node:crypto";
import { link, mkdir, stat } from "node:fs/promises";
import { vmPrepare } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { MaterializedImage } from "#model/image/image.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { pause, unlessAborted, withDeadline } from "#base/waiting.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { LaunchRequest, Machine, Runtime } from "../runtime.ts";
import { planPreparedGuest } from "./saved/plan-prepared-guest.ts";
import { planBootMachine } from "./plan/machine-compatibility.ts";
import { vmDirectoryOf } from "./host/vm-directory.ts";
import { createPreparedGuestStore, type PreparedGuestStore } from "./saved/prepared-guest-store.ts";
import type { QemuMachine } from "./machine/qemu-machine.ts";
import type { QemuRuntime } from "./qemu-runtime.ts";

export interface PreparedGuestsOptions {
  readonly directory: string;
  /** Prepares guests for images too, and not only for templates that do not fit this node. */
  readonly warmStart: boolean;
  readonly availableMemoryBytes: () => number;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

interface ChosenImage {
  readonly image: MaterializedImage;
  /** Key of a prepared guest that would have replaced the boot. */
  readonly missing?: string;
}

const VM_ID_PREFIX = "prepared-";
const MAXIMUM_ATTEMPTS = 8;
const BOOT_TIMEOUT_MS = 20 * 60_000;
const RETRY_MS = 3_600_000;
const POLL_MS = 500;

/** The runtime, whose VMs continue from prepared guests. */
export function withPreparedGuests(runtime: QemuRuntime, options: PreparedGuestsOptions): Runtime {
  const { clock, telemetry } = options;
  const store = createPreparedGuestStore(options.directory, clock);
  const stopping = new AbortController();
  /** Keys of guests that are being prepared, or could not be. */
  const attempted = new Set<string>();
  let last: Promise<void> = Promise.resolve();

  async function prepare(key: string, request: LaunchRequest, model: QemuMachine): Promise<void> {
    // Two boots at once would delay the VM.
    while (model.bootMs === 0 && !model.lifetime.aborted) {
      if (!(await pause(clock, POLL_MS, stopping.signal))) return;
    }
    if (model.bootMs === 0 || options.availableMemoryBytes() < 2 * request.spec.memoryBytes) return;
    const vmId = `${VM_ID_PREFIX}${key.slice(0, 16)}`;
    const image = { ...request.image, guest: undefined };
    const attributes = {
      "blixard.vm.id": vmId,
      "blixard.image.name": request.spec.image,
      "blixard.image.digest": image.digest,
    };
    await telemetry.tracing.span(vmPrepare, { attributes, parent: null }, async () => {
      let machine: Machine | undefined;
      const names = { vmId, vmName: vmId, instanceId: randomUUID(), trace: telemetry.tracing.active() };
      const source = { ...request, ...names, image, spec: unreachable(request.spec), secrets: undefined };
      try {
        await withDeadline(clock, BOOT_TIMEOUT_MS, stopping.signal, async (signal) => {
          machine = await runtime.launch(source, signal);
          await unlessAborted(untilReady(machine), signal);
          await using saved = await runtime.save(vmId, signal);
          await store.keep(key, saved);
        });
      } finally {
        await discard(vmId, machine);
      }
    });
    telemetry.logger.info("prepared a guest, from which VMs continue without a boot", attributes);
  }

  function startPreparing(key: string, request: LaunchRequest, model: QemuMachine): void {
    if (attempted.has(key) || attempted.size >= MAXIMUM_ATTEMPTS) return;
    attempted.add(key);
    const { signal } = stopping;
    const warning = "could not prepare a guest, so VMs of this kind boot";
    const task = { name: "prepared_guest", subject: `image ${request.spec.image}`, signal } as const;
    const earlier = last;
    last = telemetry.tasks.run({ ...task, warning }, async () => {
      await earlier;
      try {
        await prepare(key, request, model);
        attempted.delete(key);
      } catch (error) {
        telemetry.tasks.run(task, () => pause(clock, RETRY_MS, signal).then(() => attempted.delete(key)));
        throw error;
      }
    }).ended;
  }

  async function discard(vmId: string, machine: Machine | undefined): Promise<void> {
    await machine?.shutdown({ timeoutMs: 0, force: true });
    await runtime.remove(vmId);
  }

  return {
    ...runtime,
    async recover() {
      const recovered = await runtime.recover();
      // An earlier daemon ended while it prepared them.
      const left = new Map(recovered.map((each) => [each.vmId, each.kind === "running" ? each.machine : undefined]));
      for (const vmId of (await runtime.keptVmIds()).filter(isPreparation)) {
        // The node must start anyway, for its VMs.
        await discard(vmId, left.get(vmId)).catch((error: unknown) =>
          telemetry.logger.warn("could not remove a guest that was being prepared", { "blixard.vm.id": vmId }, error),
        );
      }
      return recovered.filter(({ vmId }) => !isPreparation(vmId));
    },
    async launch(request, signal) {
      const { image, missing } = await chooseImage(runtime, store, request, options.warmStart);
      const machine = await runtime.launch({ ...request, image }, signal);
      if (missing !== undefined) startPreparing(missing, request, machine);
      return machine;
    },
    keptVmIds: async () => (await runtime.keptVmIds()).filter((vmId) => !isPreparation(vmId)),
    async stop() {
      stopping.abort(new BlixardError("SHUTTING_DOWN", "the node stops"));
      await last;
      await runtime.stop();
    },
  };
}

async function chooseImage(
  runtime: QemuRuntime,
  store: PreparedGuestStore,
  { image, spec, vmId, arriving, commonCpu, commonAddressBits }: LaunchRequest,
  warmStart: boolean,
): Promise<ChosenImage> {
  if (arriving !== undefined) return { image };
  const { disk, guest } = image;
  const { root, base, guest: disks } = vmDirectoryOf(runtime.vmsDir, vmId);
  const onBase = disk === undefined ? image : { ...image, disk: { ...disk, path: base, format: "raw" as const } };
  // Only the first launch can use one. Later, its disks have changed.
  if ((await exists(disks)) || (await exists(base))) return { image };
  const host = await runtime.host();
  const machineType = guest?.machine.machineType ?? host.capabilities.machineType;
  const wanted = { machineType, cpu: spec.cpu, commonCpu, commonAddressBits, memoryBytes: spec.memoryBytes };
  const offered = planBootMachine(host, { ...wanted, hasBaggage: false });
  const key = planPreparedGuest({ image, spec, host, offered, warmStart });
  if (key === undefined) return { image };
  const found = await store.find(key, host, { hasDisk: disk !== undefined });
  if (found === undefined) return { image, missing: key };
  if (disk !== undefined) {
    await mkdir(root, { recursive: true, mode: 0o700 });
    await link(found.diskPath, base);
  }
  return { image: { ...onBase, guest: { ...found, spec, fromImage: true } } };
}

function isPreparation(vmId: string): boolean {
  return vmId.startsWith(VM_ID_PREFIX);
}

function unreachable(spec: VmSpec): VmSpec {
  const { network } = spec;
  return {
    ...spec,
    hostname: "",
    secrets: {},
    readyPort: 0,
    onNodeLoss: "hold",
    network: network.kind === "user" ? { ...network, ports: [] } : network,
  };
}

async function untilReady(machine: Machine): Promise<void> {
  for await (const event of machine.events) {
    if (event.kind === "ready") return;
  }
  throw new BlixardError("HYPERVISOR_FAILED", "the guest ended before it was ready");
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined)) !== undefined;
}
