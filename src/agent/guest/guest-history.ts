/**
 * Records a guest's recent events for the spans that it sends afterwards: boots and commands that they belong to, and
 * what the host did meanwhile. Callers give the host's times; results have the guest's. Pure.
 */
import type { TraceContext } from "#base/trace-context.ts";
import type { VmMigration } from "#model/vm/vm-placement.ts";
import type { DiskFault } from "#runtime/runtime.ts";
import type { GuestCause, Interruption } from "#telemetry/guest-port.ts";

export interface GuestHistory {
  /** Returns a function to call when it has ended. A boot replaces the earlier one. */
  begin(relation: GuestCause["relation"], context: TraceContext, timeMs: number): (timeMs: number) => void;
  /** If the guest is halted already, that halt goes on. */
  halted(reason: string, cause: TraceContext | undefined, timeMs: number): void;
  continued(timeMs: number): void;
  add(interruption: Interruption): void;
  causes(nowMs: number): readonly GuestCause[];
  /** A guest may send spans before the node has noticed that it runs again. So a halt that goes on ends now. */
  interruptions(nowMs: number): readonly Interruption[];
}

/** The limit applies to each kind, so that throttling does not displace a move. */
const MAXIMUM_INTERRUPTIONS = 64;
const MAXIMUM_CAUSES = 256;
/** SDKs send a span when it ends, and a few seconds later. */
const COMMAND_RETENTION_MS = 5 * 60_000;
/** Until the node has set it, the clock of a guest that boots may be this far behind. */
const BOOT_CLOCK_ERROR_MS = 2_000;

/** @param clockOffsetMs the guest's clock minus the host's */
export function createGuestHistory(clockOffsetMs: () => number): GuestHistory {
  let causes: { -readonly [Key in keyof GuestCause]: GuestCause[Key] }[] = [];
  const byKind: Record<Interruption["kind"], Interruption[]> = { halted: [], waited: [], throttled: [] };
  /** The offset is that from before the halt, which changes it. */
  let halt: (Omit<Interruption, "endTimeMs"> & { readonly offsetMs: number }) | undefined;

  const haltUntil = (timeMs: number): Interruption[] =>
    halt === undefined ? [] : [{ ...halt, endTimeMs: Math.max(halt.startTimeMs, timeMs + halt.offsetMs) }];

  function keep(interruption: Interruption): void {
    const own = byKind[interruption.kind];
    if (own.push(interruption) > MAXIMUM_INTERRUPTIONS) own.shift();
  }

  return {
    begin(relation, context, timeMs) {
      const isBoot = relation === "boot";
      const startTimeMs = isBoot ? timeMs - BOOT_CLOCK_ERROR_MS : timeMs + clockOffsetMs();
      const cause = { relation, context, startTimeMs, endTimeMs: Infinity };
      causes = isBoot ? [cause] : [...causes, cause];
      // The boot stays.
      if (causes.length > MAXIMUM_CAUSES) causes.splice(1, 1);
      return (endMs) => void (cause.endTimeMs = Math.min(cause.endTimeMs, endMs + clockOffsetMs()));
    },
    halted(reason, cause, timeMs) {
      const offsetMs = clockOffsetMs();
      halt ??= { kind: "halted", reason, cause, startTimeMs: timeMs + offsetMs, offsetMs };
    },
    continued(timeMs) {
      for (const ended of haltUntil(timeMs)) keep(ended);
      halt = undefined;
    },
    add(interruption) {
      const offsetMs = clockOffsetMs();
      const startTimeMs = interruption.startTimeMs + offsetMs;
      const endTimeMs = interruption.endTimeMs + offsetMs;
      const next = { ...interruption, startTimeMs, endTimeMs };
      const joined = join(byKind[next.kind].at(-1), next);
      if (joined !== undefined) byKind[next.kind].pop();
      keep(joined ?? next);
    },
    causes(nowMs) {
      const oldestMs = nowMs + clockOffsetMs() - COMMAND_RETENTION_MS;
      causes = causes.filter(({ relation, endTimeMs }) => relation === "boot" || endTimeMs > oldestMs);
      return causes;
    },
    interruptions: (nowMs) => [...haltUntil(nowMs), ...byKind.halted, ...byKind.waited, ...byKind.throttled],
  };
}

/** One that goes on, at about the same share, stays one interruption. */
function join(last: Interruption | undefined, next: Interruption): Interruption | undefined {
  if (last?.reason !== next.reason || next.startTimeMs > last.endTimeMs + 1) return undefined;
  const { share: lastShare = 1 } = last;
  const { share = 1 } = next;
  if (Math.abs(lastShare - share) > 0.25) return undefined;
  const endTimeMs = Math.max(last.endTimeMs, next.endTimeMs);
  const part = (endTimeMs - last.endTimeMs) / Math.max(1, endTimeMs - last.startTimeMs);
  return { ...last, endTimeMs, share: lastShare + (share - lastShare) * part };
}

export function reasonOfMove({ reason, fromNodeId, toNodeId }: VmMigration): string {
  return reason === "drained" ? `${fromNodeId} was drained` : `the VM moved from ${fromNodeId} to ${toNodeId}`;
}

export function reasonOfFault({ reason, disk }: DiskFault, nodeId: string): string {
  return reason === "disk_full" ? `the disk of ${nodeId} was full` : `${nodeId} could not use disk ${disk}`;
}
