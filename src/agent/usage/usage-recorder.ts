/**
 * Measures what this node and its VMs use, and adds it to their charts. Metrics, the API and the guests' telemetry share
 * one reading. Each VM has its own deadline, so a hypervisor or a guest that hangs delays no other.
 *
 *   measure ─► totals of each machine and guest ─► figures since the last reading ─► charts
 *
 * The history stays on the node, because the figures of 100,000 VMs would swamp the store.
 */
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { atMost, succeeds, withDeadline } from "#base/waiting.ts";
import { type Charts, type NodeUsage, recentUsage, type UsagePoint, type VmUsage } from "#model/usage.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import type { GuestFigures } from "#runtime/guest-channel.ts";
import type { Machine } from "#runtime/runtime.ts";
import type { UsageReader } from "../machines.ts";
import { NODE_SERIES, pointsOfReading, seriesOfVm, usageOfPoint } from "./usage-chart.ts";
import { type HostTotals, nodeUsageBetween, type VmTotals, vmUsageBetween } from "./usage-rates.ts";

export interface MeasuredVm {
  readonly vmId: string;
  readonly vmName: string;
  readonly project: string;
  readonly status: VmStatus;
  readonly assignment: VmAssignment | undefined;
  readonly machine: Machine | undefined;
}

export interface UsageRecorderOptions {
  readonly vms: () => readonly MeasuredVm[];
  readonly readHost: () => HostTotals;
  readonly charts: Charts;
  readonly clock: Clock;
}

export interface VmReading extends VmTotals {
  readonly vm: MeasuredVm;
  readonly timeMs: number;
  readonly monotonicMs: number;
}

export interface UsageRecorder extends UsageReader {
  /** Call it once in each step of `recentUsage`. */
  measure(signal: AbortSignal): Promise<void>;
  /** Returns the last reading of the guest that runs now. */
  lastReading(vm: MeasuredVm): VmReading | undefined;
  onReading(listener: (reading: VmReading) => void): void;
}

/** The measurements of one run of a guest. */
interface Run {
  last?: VmReading & { readonly point: UsagePoint };
  /** A hypervisor or guest that hangs is asked again only after it has answered. */
  measuring?: Promise<void> | undefined;
  /** Undefined until the guest is asked for the first time. */
  isAskingGuest?: boolean;
  guest?: GuestFigures | undefined;
  /** The last few readings, for the scaling of groups. */
  recent: readonly UsagePoint[];
  /** The mount points that any reading has reported. */
  readonly mountPoints: Set<string>;
}

const CONCURRENT_QUESTIONS = 16;
const VM_TIMEOUT_MS = 2000;
/** A later answer of a guest belongs to the next reading. */
const GUEST_WAIT_MS = 250;
const GUEST_TIMEOUT_MS = 20_000;
/** Rates over a shorter time would be mostly noise. */
const MINIMUM_INTERVAL_MS = 1000;
/** The figures of a hypervisor that hangs are shown as current for this long. */
const CURRENT_MS = 3 * recentUsage.stepMs;
const RECENT_READINGS = 3;
/** A guest chooses these names, and each one is a series of metrics. */
const MAXIMUM_MOUNT_POINTS = 32;
const MOUNT_POINT = /^\/[^\p{C}]{0,127}$/u;

export function createUsageRecorder({ vms, readHost, charts, clock }: UsageRecorderOptions): UsageRecorder {
  const runs = new WeakMap<Machine, Run>();
  /** The last run of each VM that is assigned to this node. */
  const lastRuns = new Map<string, Run>();
  const listeners = new Set<(reading: VmReading) => void>();
  const questions = createSlots(CONCURRENT_QUESTIONS);
  let host: { readonly totals: HostTotals; readonly monotonicMs: number; readonly current: NodeUsage } | undefined;

  const assigned = (): readonly MeasuredVm[] => vms().filter((vm) => vm.assignment !== undefined);
  const runOf = (machine: Machine): Run =>
    runs.getOrInsertComputed(machine, () => ({ mountPoints: new Set(), recent: [] }));

  async function read(vm: MeasuredVm, machine: Machine, run: Run): Promise<void> {
    if (vm.status.state === "running") await askGuest(machine, run, clock);
    else run.guest = undefined;
    const totals = { usage: await machine.usage(), guest: run.guest };
    const timeMs = clock.now();
    const monotonicMs = clock.monotonicMs();
    const intervalMs = run.last === undefined ? machine.uptimeMs() : monotonicMs - run.last.monotonicMs;
    const before = run.last ?? (intervalMs <= CURRENT_MS ? totalsAtStart(totals) : undefined);
    const point = { ...vmUsageBetween(before, totals, intervalMs / 1000), timeMs };
    run.last = { ...totals, vm, timeMs, monotonicMs, point };
    run.recent = [...run.recent, point].slice(-RECENT_READINGS);
    lastRuns.set(vm.vmId, run);
    for (const each of pointsOfReading(point, before === undefined ? 0 : intervalMs)) charts.add(seriesOfVm(vm), each);
    for (const listener of listeners) listener(run.last);
  }

  async function measureVms(selected: readonly MeasuredVm[], signal: AbortSignal): Promise<void> {
    await Promise.all(
      selected.map(async (vm) => {
        const { machine } = vm;
        if (machine === undefined) return;
        const run = runOf(machine);
        await questions.run(signal, async () => {
          if (clock.monotonicMs() - (run.last?.monotonicMs ?? -Infinity) < MINIMUM_INTERVAL_MS) return;
          run.measuring ??= read(vm, machine, run)
            // The machine has ended or does not answer, which the age of its reading shows.
            .catch(() => undefined)
            .finally(() => (run.measuring = undefined));
          await atMost(clock, VM_TIMEOUT_MS, run.measuring);
        });
      }),
    );
  }

  function currentOf({ vmId, vmName: name, project, assignment, machine }: MeasuredVm): VmUsage[] {
    const last = machine && runs.get(machine)?.last;
    if (assignment === undefined || last === undefined || clock.monotonicMs() - last.monotonicMs > CURRENT_MS)
      return [];
    const { vcpus, memoryBytes: memoryLimitBytes } = assignment.spec;
    const fileSystems = (last.guest?.fileSystems ?? []).map(
      ({ mountPoint, totalBytes, usedBytes, availableBytes, inodes, freeInodes }) => ({
        mountPoint,
        sizeBytes: totalBytes,
        usedBytes,
        freeBytes: availableBytes,
        inodes,
        freeInodes,
      }),
    );
    return [{ vmId, name, project, vcpus, memoryLimitBytes, usage: last.point, fileSystems }];
  }

  function measureNode(): NodeUsage {
    const totals = readHost();
    const monotonicMs = clock.monotonicMs();
    const intervalMs = monotonicMs - (host?.monotonicMs ?? monotonicMs);
    const running = vms()
      .flatMap(currentOf)
      .map(({ usage }) => usage);
    const usage = { ...nodeUsageBetween(host?.totals, totals, intervalMs / 1000, running), timeMs: clock.now() };
    for (const point of pointsOfReading(usage, intervalMs)) charts.add(NODE_SERIES, point);
    const current = { cpus: totals.cpus, memoryLimitBytes: totals.memoryLimitBytes, runningVms: running.length, usage };
    host = { totals, monotonicMs, current };
    return current;
  }

  return {
    async measure(signal) {
      await measureVms(assigned(), signal);
      measureNode();
      const present = new Set(assigned().map(({ vmId }) => vmId));
      for (const vmId of lastRuns.keys()) if (!present.has(vmId)) lastRuns.delete(vmId);
    },
    lastReading: ({ machine }) => machine && runs.get(machine)?.last,
    onReading: (listener) => void listeners.add(listener),
    async currentVms(vmIds, signal) {
      const selected = assigned().filter(({ vmId }) => vmIds.has(vmId));
      // Neither a VM that has just started nor a guest that has just booted should wait for the next measurement.
      const unmeasured = selected.filter(({ machine, status }) => {
        const run = machine && runs.get(machine);
        return run === undefined || (status.state === "running" && run.isAskingGuest === undefined);
      });
      await atMost(clock, 2 * GUEST_WAIT_MS, succeeds(measureVms(unmeasured, signal)));
      return selected.flatMap(currentOf);
    },
    recentCpu(vmId) {
      const { last, recent = [] } = lastRuns.get(vmId) ?? {};
      const cpus =
        last && clock.monotonicMs() - last.monotonicMs <= CURRENT_MS ? recent.flatMap(({ cpu }) => cpu ?? []) : [];
      return cpus.length === 0 ? undefined : cpus.reduce((sum, each) => sum + each) / cpus.length;
    },
    vmHistory: async (vmId, historyMs) =>
      (await charts.read(seriesOfVm({ vmId, project: "" }).name, historyMs)).map(usageOfPoint),
    currentNode: () => host?.current ?? measureNode(),
    nodeHistory: async (historyMs) => (await charts.read(NODE_SERIES.name, historyMs)).map(usageOfPoint),
  };
}

async function askGuest(machine: Machine, run: Run, clock: Clock): Promise<void> {
  if (run.isAskingGuest === true) return;
  run.isAskingGuest = true;
  const answered = withDeadline(clock, GUEST_TIMEOUT_MS, undefined, (signal) => machine.guest.figures(signal))
    .then((figures) => withKnownMountPoints(figures, run.mountPoints))
    // Many guests have no agent.
    .catch(() => undefined)
    .then((guest) => void Object.assign(run, { guest, isAskingGuest: false }));
  await atMost(clock, GUEST_WAIT_MS, answered);
}

/** The host's totals begin with the hypervisor. Those of the guest may come from a template or from another node. */
function totalsAtStart({ usage }: VmTotals): VmTotals {
  const disk = {
    readBytes: 0,
    writtenBytes: 0,
    readOperations: 0,
    writeOperations: 0,
    readSeconds: 0,
    writeSeconds: 0,
  };
  return {
    usage: {
      ...usage,
      cpuSeconds: { user: 0, system: 0 },
      cpuWaitSeconds: 0,
      cpuThrottledSeconds: 0,
      network: usage.network && { receivedBytes: 0, sentBytes: 0 },
      disks: usage.disks.map(({ name }) => ({ name, ...disk })),
    },
    guest: undefined,
  };
}

/** Adds new mount points to `known` while there is room. */
function withKnownMountPoints(figures: GuestFigures, known: Set<string>): GuestFigures {
  for (const { mountPoint } of figures.fileSystems) {
    if (known.size < MAXIMUM_MOUNT_POINTS && MOUNT_POINT.test(mountPoint)) known.add(mountPoint);
  }
  return { ...figures, fileSystems: figures.fileSystems.filter(({ mountPoint }) => known.has(mountPoint)) };
}
