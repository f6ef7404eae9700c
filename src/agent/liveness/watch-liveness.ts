/**
 * Repeats the liveness check of one machine while its VM is running. It only reports: the VM's plan ends a guest that is
 * `hung`. A pause, a freeze, a move or a new daemon begins a new watch, so the guest then has its whole time again.
 *
 *   starting ─► passing ⇄ failing ──its time is up──► waiting for its group ─► hung
 *                            ⇅
 *                         excused
 *
 * The check goes through the guest's agent, because the checker of services reaches only private networks and cannot
 * run commands. So a fault of the network restarts nobody.
 */
import type { Clock } from "#base/clock.ts";
import { formatDuration } from "#base/quantity.ts";
import { atMost, pause } from "#base/waiting.ts";
import { liveTimeoutOf, probeIntervalOf, type VmLiveness } from "#model/liveness/liveness.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { Machine } from "#runtime/runtime.ts";
import type { ControlPlane } from "../control-plane.ts";
import { countFailure, heldBack } from "./count-failure.ts";
import { probeGuest } from "./probe-guest.ts";

export interface LivenessWatch extends Pick<ControlPlane, "askRestartTurn"> {
  readonly clock: Clock;
  readonly machine: Pick<Machine, "guest" | "usage" | "hindrance">;
  readonly assignment: Pick<VmAssignment, "vmId" | "spec" | "owner">;
  /** A program has this long to pass for the first time. */
  readonly startTimeoutMs: number;
  readonly hasPassed: boolean;
  readonly report: (liveness: VmLiveness) => void;
}

/** A program that hangs soon after its start should have passed before. */
const START_INTERVAL_MS = 1000;
const CALL_TIMEOUT_MS = 5000;
/** Without an answer of the cluster, a member is restarted after this many times its timeout. */
const PATIENCE_ALONE = 10;

export async function watchLiveness(watch: LivenessWatch, signal: AbortSignal): Promise<void> {
  const { clock, machine, assignment } = watch;
  const timeoutMs = liveTimeoutOf(assignment.spec);
  // So one slow answer, or a halt that nobody has noticed, never decides.
  const probing = { clock, timeoutMs: timeoutMs / 3 };
  const intervalMs = probeIntervalOf(assignment.spec);
  const plannedMs = probing.timeoutMs + intervalMs;
  const readHost = createHostReader(watch);
  let { hasPassed } = watch;
  let failedMs = 0;
  let lastHold: string | undefined;
  let roundStartMs: number | undefined;

  async function check(): Promise<Omit<VmLiveness, "hasPassed">> {
    const startMs = roundStartMs ?? clock.monotonicMs();
    const failure = await probeGuest(machine.guest, assignment.spec, probing, signal);
    if (failure === undefined) {
      hasPassed = true;
      failedMs = 0;
      lastHold = undefined;
      return { state: "passing", message: "" };
    }
    const elapsedMs = clock.monotonicMs() - startMs;
    const host = await readHost(roundStartMs === undefined);
    const count = countFailure(failedMs, { ...failure, ...host, elapsedMs, plannedMs });
    failedMs = count.failedMs;
    if (count.isExcused) return { state: "excused", message: count.message };
    const limitMs = hasPassed ? timeoutMs : Math.max(timeoutMs, watch.startTimeoutMs);
    if (failedMs < limitMs) return { state: hasPassed ? "failing" : "starting", message: count.message };
    const hold = await askGroup(watch, failedMs);
    // If a shared cause has just ended, other members pass first. So one that has waited gets one more probe.
    const reason = hold ?? lastHold;
    lastHold = hold;
    if (reason !== undefined) return { state: "waiting", message: heldBack(failure.problem, reason) };
    const time = `${hasPassed ? "failed for" : "never passed in"} ${formatDuration(limitMs)}`;
    return { state: "hung", message: `${failure.problem}; the check has ${time}` };
  }

  do {
    const result = await check();
    if (signal.aborted) return;
    watch.report({ ...result, hasPassed });
    if (result.state === "hung") return;
    roundStartMs = result.state === "passing" ? undefined : clock.monotonicMs();
  } while (await pause(clock, hasPassed ? intervalMs : Math.min(intervalMs, START_INTERVAL_MS), signal));
}

/** The host is only asked after a failure, so the first one of a series has no wait to compare with. */
function createHostReader({ clock, machine, assignment }: LivenessWatch) {
  let lastSeconds: number | undefined;
  return async (isFirst: boolean) => {
    const hindrance = await machine.hindrance();
    const usage = await atMost(clock, CALL_TIMEOUT_MS, machine.usage()).catch(() => undefined);
    const before = isFirst ? undefined : lastSeconds;
    lastSeconds = usage?.cpuWaitSeconds;
    const waitSeconds = before === undefined || lastSeconds === undefined ? 0 : lastSeconds - before;
    return {
      hindrance,
      cpuWaitMs: (waitSeconds * 1000) / assignment.spec.vcpus,
      ...(usage === undefined && { excuse: "its hypervisor does not answer" }),
    };
  };
}

/** Resolves with the reason for which the restart must wait, if there is one. */
async function askGroup(watch: LivenessWatch, failedMs: number): Promise<string | undefined> {
  const { vmId, owner, spec } = watch.assignment;
  if (owner?.kind !== "group") return undefined;
  const turn = await atMost(watch.clock, CALL_TIMEOUT_MS, watch.askRestartTurn(vmId, failedMs)).catch(() => undefined);
  if (turn !== undefined) return turn.hold;
  const patienceMs = PATIENCE_ALONE * liveTimeoutOf(spec);
  if (failedMs >= patienceMs) return undefined;
  return `the cluster cannot say whether other members fail too, so the node waits for ${formatDuration(patienceMs)}`;
}
