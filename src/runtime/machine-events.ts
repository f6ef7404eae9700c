/** Events of one machine, for one consumer. Ends with `exited`. */
import { type GuestFreeze, isFrozen } from "#model/cluster/guest-lease.ts";
import type { MachineEvent } from "./runtime.ts";

export interface MachineEvents {
  readonly events: AsyncIterable<MachineEvent>;
  /** Ignores events after `exited`. */
  push(event: MachineEvent): void;
  /** Ends the stream without an exit, because the daemon stops and the machine keeps running. */
  close(): void;
}

/** Limit for a consumer that does not read. The oldest is dropped first, `exited` never. */
const MAXIMUM_PENDING = 64;

export function createMachineEvents(): MachineEvents {
  const pending: MachineEvent[] = [];
  let closed = false;
  let wake: (() => void) | undefined;

  async function* read(): AsyncGenerator<MachineEvent> {
    for (;;) {
      const event = pending.shift();
      if (event !== undefined) yield event;
      else if (closed) return;
      else await new Promise<void>((resolve) => (wake = resolve));
    }
  }

  return {
    events: read(),
    push(event) {
      if (closed) return;
      if (pending.length === MAXIMUM_PENDING) pending.shift();
      pending.push(event);
      closed = event.kind === "exited";
      wake?.();
    },
    close() {
      closed = true;
      wake?.();
    },
  };
}

/** Returns the events that lead from one report of the guardian to the next. Those between them may have been lost. */
export function eventsOfFreeze(before: GuestFreeze | undefined, after: GuestFreeze | undefined): MachineEvent[] {
  if (after === undefined) return [];
  const { startTimeMs, endTimeMs } = after;
  const isNew = before?.startTimeMs !== startTimeMs || (isFrozen(after) && !isFrozen(before));
  const events: MachineEvent[] = [];
  if (isNew && isFrozen(before)) events.push({ kind: "thawed", timeMs: startTimeMs });
  if (isNew) events.push({ kind: "frozen", timeMs: startTimeMs });
  if (endTimeMs !== undefined && (isNew || isFrozen(before))) events.push({ kind: "thawed", timeMs: endTimeMs });
  return events;
}
