/**
 * Converts the times of a guest's boot to the host's clock. The guest reports its marks in seconds since its kernel
 * started, and its uptime. The host knows when the virtual CPUs started and when the report arrived. So the kernel
 * started at `received − uptime`. This is limited to [hypervisor start, received], because a guest's clock may drift
 * and its data is untrusted. Marks are limited in the same way and never go backwards. Pure.
 */
import type { GuestBoot } from "#runtime/runtime.ts";

export interface BootPart {
  readonly part: "kernel" | "init" | "ready";
  /** Mark at the end of this part. */
  readonly mark: string;
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

export interface BootTimeline {
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  /** Seconds between the start of the hypervisor and that of the kernel. */
  readonly clockOffsetSeconds: number;
  readonly parts: readonly BootPart[];
}

/** If a mark is missing, its part has no duration. */
export function planBootTimeline(boot: GuestBoot): BootTimeline {
  const startTimeMs = boot.hypervisorStartTimeMs;
  const endTimeMs = Math.max(startTimeMs, boot.receivedTimeMs);
  // It continues from a template, whose kernel started long before.
  if (boot.replacedBootMs !== undefined) return { startTimeMs, endTimeMs, clockOffsetSeconds: 0, parts: [] };
  const kernelStartMs = clamp(endTimeMs - seconds(boot.uptimeSeconds) * 1000, startTimeMs, endTimeMs);
  const at = (mark: string, earliestMs: number): number => {
    const value = Object.hasOwn(boot.marks, mark) ? boot.marks[mark] : undefined;
    return value === undefined ? earliestMs : clamp(kernelStartMs + seconds(value) * 1000, earliestMs, endTimeMs);
  };
  const initTimeMs = at("init", kernelStartMs);
  const agentTimeMs = at("agent", initTimeMs);
  return {
    startTimeMs,
    endTimeMs,
    clockOffsetSeconds: (kernelStartMs - startTimeMs) / 1000,
    parts: [
      { part: "kernel", mark: "init", startTimeMs, endTimeMs: initTimeMs },
      { part: "init", mark: "agent", startTimeMs: initTimeMs, endTimeMs: agentTimeMs },
      { part: "ready", mark: "ready", startTimeMs: agentTimeMs, endTimeMs },
    ],
  };
}

/** The boot of a guest that was never ready ends with the start of its program. */
export function planUnreadyTimeline(boot: GuestBoot): BootTimeline {
  const timeline = planBootTimeline(boot);
  const parts = timeline.parts.filter(({ part }) => part !== "ready");
  return { ...timeline, endTimeMs: parts.at(-1)?.endTimeMs ?? timeline.endTimeMs, parts };
}

/** The value comes from the guest, and cannot be trusted. */
function seconds(value: number): number {
  return Number.isFinite(value) && value > 0 ? value : 0;
}

function clamp(value: number, minimum: number, maximum: number): number {
  return Math.min(maximum, Math.max(minimum, value));
}
