/** Fills and watches one copy, and tells the store and the log of it. `vm-copies.ts` decides which one, and when it ends. */
import { vmDiskCopyComplete, vmDiskCopyEnded } from "#gen/telemetry/events.ts";
import { vmCopy } from "#gen/telemetry/spans.ts";
import { BlixardError, withContext } from "#base/errors.ts";
import { pause, succeeds, withDeadline } from "#base/waiting.ts";
import { continuedCopyOf, type DiskCopyChange } from "../rules/disk-copy.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { AwaitStore, Machine } from "#runtime/runtime.ts";
import type { CopiedMachine } from "./disk-scrubber.ts";
import type { LeaseKeeper } from "./lease-keeper.ts";
import type { VmEnvironment } from "#agent/vm/vm-environment.ts";
import { ownTrace } from "#agent/vm/vm-operation.ts";
import type { UpgradePeer } from "#model/cluster/rolling-upgrade.ts";

interface Filled {
  readonly sentBytes: number;
  /** The guest has its lease from this copy. */
  readonly isLeased: boolean;
}

const RETRY = { initialMs: 50, maximumMs: 2_000 };
const PING_TIMEOUT_MS = 20_000;
const PING_PERIOD_MS = 60_000;
const PING_RETRY_MS = 10_000;

/** Returns the route from this node to the copy on another one. */
export function routeTo(
  { peerNodes }: Pick<VmEnvironment, "peerNodes">,
  vmId: string,
  copy: Pick<VmDiskCopy, "epoch" | "toNodeId" | "toAddress">,
): CopyRoute {
  const host = copy.toAddress.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
  return { epoch: copy.epoch, nodeId: copy.toNodeId, host, connect: peerNodes.connect(vmId, copy) };
}

type Peers = Pick<VmEnvironment, "peerNodes" | "clock">;
type OtherNode = Pick<VmDiskCopy, "toNodeId" | "toAddress">;

/**
 * Fills a copy, and fails when its node no longer answers. Otherwise, a new copy would wait for hours, because it cannot
 * tell a cut link from a node that downloads the image.
 */
export async function whileReachable<T>(
  peers: Peers,
  node: OtherNode,
  signal: AbortSignal,
  fill: (until: AbortSignal) => Promise<T>,
): Promise<T> {
  const filled = new AbortController();
  const unreachable = new AbortController();
  async function watch(until: AbortSignal): Promise<void> {
    while (await pause(peers.clock, PING_PERIOD_MS, until)) {
      if (await succeeds(requireReachable(peers, node, until))) continue;
      // One ping can fail on a busy link, and the work of hours may be at stake.
      if (await pause(peers.clock, PING_RETRY_MS, until)) await requireReachable(peers, node, until);
    }
  }

  watch(AbortSignal.any([signal, filled.signal])).catch((error: unknown) => {
    if (!filled.signal.aborted) unreachable.abort(error);
  });
  return fill(AbortSignal.any([signal, unreachable.signal])).finally(() => filled.abort());
}

export async function requireReachable(
  { peerNodes, clock }: Peers,
  { toNodeId, toAddress }: OtherNode,
  signal: AbortSignal,
): Promise<UpgradePeer> {
  return withDeadline(clock, PING_TIMEOUT_MS, signal, (over) => peerNodes.ping(toAddress, over)).catch(
    (error: unknown) => {
      signal.throwIfAborted();
      throw withContext(error, `${toNodeId} cannot be reached`);
    },
  );
}

export function createCopySending(environment: VmEnvironment, leases: LeaseKeeper) {
  const { clock, vmTelemetry } = environment;
  const { telemetry } = vmTelemetry;
  /** The log says already that this copy is complete. */
  let reported: CopiedMachine | undefined;

  /** It ends only with a failure or the signal. @param whenFilled runs while the copy is watched */
  async function keep(
    current: CopiedMachine,
    nextEpoch: number | undefined,
    signal: AbortSignal,
    whenFilled: (filled: Filled, until: AbortSignal) => Promise<void>,
  ): Promise<void> {
    const { copy, machine } = current;
    const known = {
      isComplete: copy.state === "complete",
      isRepair: copy.isRepair === true,
      nextEpoch,
      earlierEpoch: continuedCopyOf(copy)?.epoch,
    };
    if (!known.isComplete && !(await machine.diskCopy.isFilled(copy.epoch)))
      await leases.withoutCopy(current.assignment, machine);
    const sentBytes = await inSpan(current, signal, (route, until) => machine.diskCopy.begin(route, known, until));
    const filled = { sentBytes, isLeased: await leases.withCopy(current) };
    // No copy has the epoch 0, so this request changes nothing.
    const awaitStore: AwaitStore = (until) => ask(machine.vmId, { kind: "abandoned", epoch: 0, reason: "" }, until);
    await together(signal, (until) => [machine.diskCopy.keep(until, awaitStore), whenFilled(filled, until)]);
  }

  async function keepNext(next: CopiedMachine, signal: AbortSignal): Promise<void> {
    const { vmId, diskCopy } = next.machine;
    const isRepair = next.copy.isRepair === true;
    const sentBytes = await inSpan(next, signal, (route, until) => diskCopy.beginNext(route, { isRepair }, until));
    await together(signal, (until) => [
      diskCopy.keepNext(routeTo(environment, vmId, next.copy), until),
      // It is reported again when it has become the copy.
      reportComplete(next, { sentBytes, isLeased: false }, until),
    ]);
  }

  function attributesOf(copied: CopiedMachine) {
    return { ...vmTelemetry.identify(copied.assignment), "blixard.vm.target_node": copied.copy.toNodeId };
  }

  function inSpan(
    copied: CopiedMachine,
    signal: AbortSignal,
    begin: (route: CopyRoute, until: AbortSignal) => Promise<number>,
  ): Promise<number> {
    const route = routeTo(environment, copied.machine.vmId, copied.copy);
    const span = { attributes: attributesOf(copied), ...ownTrace(copied.assignment) };
    return telemetry.tracing.span(vmCopy, span, async (own) => {
      const fill = (until: AbortSignal) => begin({ ...route, trace: own.context }, until);
      if (copied.copy.state === "complete") return fill(signal);
      await requireReachable(environment, copied.copy, signal);
      return whileReachable(environment, copied.copy, signal, fill);
    });
  }

  async function reportComplete(copied: CopiedMachine, filled: Filled, signal: AbortSignal): Promise<void> {
    const { sentBytes, isLeased } = filled;
    const { epoch, toNodeId } = copied.copy;
    if (!(await ask(copied.machine.vmId, { kind: "complete", epoch, isLeased }, signal))) {
      throw new BlixardError("VM_STATE_CONFLICT", "the copy is not needed any more");
    }
    if (reported?.machine === copied.machine && reported.copy.epoch === epoch) return;
    reported = copied;
    const message = `${toNodeId} has a complete copy of the disks of VM ${copied.assignment.vmName}`;
    telemetry.logger.event(vmDiskCopyComplete, message, { ...attributesOf(copied), "blixard.vm.sent_size": sentBytes });
  }

  function logEnd(copied: CopiedMachine, reason: string): void {
    const message = `the copy of the disks of VM ${copied.assignment.vmName} on ${copied.copy.toNodeId} has ended: ${reason}`;
    telemetry.logger.event(vmDiskCopyEnded, message, attributesOf(copied));
  }

  /** Repeats the request until there is an answer. */
  function ask(vmId: string, change: DiskCopyChange, signal: AbortSignal): Promise<boolean> {
    const warning = "cannot store the state of a disk copy; writes of the guest may wait";
    return telemetry.tasks.retry(
      { name: "disk_copy", vmId, warning, toleratedFailures: 3, clock, backoff: RETRY, signal },
      () => environment.changeDiskCopy(vmId, change),
    );
  }

  async function kill(machine: Machine, error: unknown): Promise<void> {
    const message = "the hypervisor does not end the copy of a VM's disks, so the guest would wait forever; killing it";
    telemetry.logger.error(message, { "blixard.vm.id": machine.vmId }, error);
    await succeeds(machine.shutdown({ timeoutMs: 0, force: true }));
  }

  return { kill, keep, keepNext, reportComplete, logEnd, ask };
}

/** The first failure ends the rest. So the limit for waiting writes also holds while the store does not answer. */
async function together(
  signal: AbortSignal,
  start: (until: AbortSignal) => readonly Promise<unknown>[],
): Promise<void> {
  const failed = new AbortController();
  await Promise.all(start(AbortSignal.any([signal, failed.signal]))).finally(() => failed.abort());
}
