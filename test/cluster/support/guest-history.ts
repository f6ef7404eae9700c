/** Reads from the nodes' logs when and where guests ran, and finds VMs that ran twice. */
import { mayHaveMachine } from "#model/vm/vm-transitions.ts";
import type { VmState } from "#model/vm/vm.ts";

/** A guest on a node: the longest time in which it may have run. */
export interface GuestRun {
  readonly vm: string;
  readonly nodeId: string;
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

/** In Unix ms. */
export interface Interval {
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

export interface NodeHistory {
  readonly nodeId: string;
  /** One JSON object per line. */
  readonly log: string;
  /** Times at which the node's process was killed, together with its simulated guests. */
  readonly deaths: readonly number[];
  /** Times in which the process was stopped, together with its simulated guests. */
  readonly standstills: readonly Interval[];
}

interface LogLine {
  readonly time: string;
  readonly event_name?: string;
  readonly "blixard.vm.name"?: string;
  readonly "blixard.vm.state"?: VmState;
  readonly "blixard.vm.state_reason"?: string;
}

export function readGuestRuns({ nodeId, log, deaths, standstills }: NodeHistory): readonly GuestRun[] {
  const runs: GuestRun[] = [];
  const starts = new Map<string, number>();
  const deathsToCome = [...deaths];

  function end(vm: string, endTimeMs: number): void {
    const startTimeMs = starts.get(vm);
    starts.delete(vm);
    if (startTimeMs === undefined) return;
    const parts = standstills.reduce<readonly Interval[]>(without, [{ startTimeMs, endTimeMs }]);
    runs.push(...parts.map((part) => ({ vm, nodeId, ...part })));
  }

  /** Everything that ran until the node's process died before `timeMs`. */
  function endByDeath(timeMs: number): void {
    for (let death = deathsToCome[0]; death !== undefined && death < timeMs; death = deathsToCome[0]) {
      deathsToCome.shift();
      for (const vm of [...starts.keys()]) end(vm, death);
    }
  }

  for (const line of log.split("\n").filter((text) => text.startsWith('{"time"') && text.endsWith("}"))) {
    const entry = JSON.parse(line) as LogLine;
    const timeMs = Date.parse(entry.time);
    endByDeath(timeMs);
    const { "blixard.vm.name": vm, "blixard.vm.state": state, "blixard.vm.state_reason": reason = "" } = entry;
    // A guest that arrives runs on its old node, until it is halted there.
    if (vm === undefined || reason === "guest_arriving") continue;
    if (entry.event_name === "blixard.vm.thawed") starts.set(vm, timeMs);
    else if (reason === "guest_sent" || entry.event_name === "blixard.vm.frozen") end(vm, timeMs);
    else if (entry.event_name === "blixard.vm.exited" || (state !== undefined && !mayHaveMachine(state)))
      end(vm, timeMs);
    // The hypervisor that has sent its guest is stopped afterwards, but does not run it again.
    else if (state !== undefined && state !== "stopping" && !starts.has(vm)) starts.set(vm, timeMs);
  }
  endByDeath(Number.POSITIVE_INFINITY);
  for (const vm of [...starts.keys()]) end(vm, Number.POSITIVE_INFINITY);
  return runs;
}

function without(parts: readonly Interval[], gap: Interval): readonly Interval[] {
  return parts
    .flatMap(({ startTimeMs, endTimeMs }) => [
      { startTimeMs, endTimeMs: Math.min(endTimeMs, gap.startTimeMs) },
      { startTimeMs: Math.max(startTimeMs, gap.endTimeMs), endTimeMs },
    ])
    .filter(({ startTimeMs, endTimeMs }) => startTimeMs < endTimeMs);
}

/** Describes every time at which a VM ran on two nodes. */
export function findDoubles(runs: readonly GuestRun[]): readonly string[] {
  const doubles: string[] = [];
  const sorted = runs.toSorted((left, right) => left.startTimeMs - right.startTimeMs);
  for (const [index, first] of sorted.entries()) {
    for (const second of sorted.slice(index + 1)) {
      if (first.vm !== second.vm || first.nodeId === second.nodeId || second.startTimeMs >= first.endTimeMs) continue;
      const overlapMs = Math.min(first.endTimeMs, second.endTimeMs) - second.startTimeMs;
      const since = new Date(second.startTimeMs).toISOString();
      doubles.push(`${first.vm} ran on ${first.nodeId} and on ${second.nodeId} for ${overlapMs} ms, from ${since}`);
    }
  }
  return doubles;
}
