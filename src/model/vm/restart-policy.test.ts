import assert from "node:assert/strict";
import { describe, it } from "node:test";
import fc from "fast-check";
import { defaultRestartLimits, judgeCleanExit, judgeReboot, planRestart, restartDelayMs } from "./restart-policy.ts";
import { isFaultOfGuest, type VmExit, type VmExitCause } from "./vm-exit.ts";
import type { RestartPolicy } from "./vm.ts";

const exit = (cause: VmExitCause): VmExit => ({
  cause,
  exitCode: undefined,
  signal: undefined,
  timeMs: 1_000_000,
  detail: "",
});
const plan = (policy: RestartPolicy, cause: VmExitCause, consecutiveEnds = 0, readyForMs?: number) =>
  planRestart({ policy, exit: exit(cause), history: { consecutiveEnds, readyForMs } });

describe("the restart policy", () => {
  it("does not restart a guest that powered itself off, except with `always`", () => {
    assert.equal(plan("never", "shutdown").kind, "stopped");
    assert.equal(plan("on-failure", "shutdown").kind, "stopped");
    assert.equal(plan("always", "shutdown").kind, "restart");
  });

  it("restarts after a failure, except with `never`", () => {
    for (const cause of ["panic", "crash", "killed", "boot_timeout", "start_failed"] as const) {
      assert.equal(plan("never", cause).kind, "failed", cause);
      assert.equal(plan("on-failure", cause).kind, "restart", cause);
      assert.equal(plan("always", cause).kind, "restart", cause);
    }
  });

  it("restarts immediately after an end that the host caused", () => {
    for (const cause of ["guardian_lost", "host_rebooted"] as const) {
      const decision = plan("on-failure", cause, 5);
      assert.ok(decision.kind === "restart" && decision.delayMs === 0 && decision.consecutiveEnds === 5);
    }
  });

  it("allows reboots under every policy, immediately unless they repeat", () => {
    for (const policy of ["never", "on-failure", "always"] as const) {
      const reboot = (consecutiveEnds: number) => plan(policy, "reboot", consecutiveEnds);
      assert.deepEqual(reboot(0), { kind: "restart", delayMs: 0, consecutiveEnds: 1, reason: "guest_rebooted" });
      assert.deepEqual(reboot(3), { kind: "restart", delayMs: 4000, consecutiveEnds: 4, reason: "guest_rebooted" });
    }
  });

  it("treats the fifth reboot in a short time as a failure, but none after a healthy minute", () => {
    const judge = (consecutiveReboots: number, readyForMs?: number) =>
      judgeReboot(exit("reboot"), { consecutiveEnds: consecutiveReboots, consecutiveReboots, readyForMs }).exit.cause;
    assert.deepEqual([judge(0), judge(3), judge(4), judge(400)], ["reboot", "reboot", "reboot_loop", "reboot_loop"]);
    assert.equal(judge(400, defaultRestartLimits.healthyAfterMs), "reboot");
    assert.deepEqual(plan("never", "reboot_loop", 4), { kind: "failed", reason: "reboot_loop" });
    assert.equal(plan("on-failure", "reboot_loop", 4).kind, "restart");
  });

  it("starts a worker again at once when it has ended with 0 after a fair run, and calls only that routine", () => {
    const { fairRunMs } = defaultRestartLimits;
    function judge(policy: RestartPolicy, cause: VmExitCause, readyForMs?: number) {
      const history = { consecutiveEnds: 5, readyForMs };
      const judged = judgeCleanExit({ policy, exit: exit(cause), history });
      return { isFault: isFaultOfGuest(judged), ...planRestart({ policy, exit: judged, history }) };
    }
    const routine = { isFault: false, kind: "restart", delayMs: 0, consecutiveEnds: 0 };
    assert.partialDeepStrictEqual(judge("always", "completed", fairRunMs), routine);
    const failure = { isFault: true, kind: "restart", delayMs: 32_000 };
    assert.partialDeepStrictEqual(judge("always", "completed", fairRunMs - 1), failure);
    assert.partialDeepStrictEqual(judge("always", "completed"), failure);
    assert.partialDeepStrictEqual(judge("always", "program_failed", fairRunMs), failure);
    assert.equal(judge("on-failure", "completed", fairRunMs).kind, "stopped");
  });

  it("does not restart a guest that cannot boot", () => {
    assert.deepEqual(plan("always", "no_bootable_device"), { kind: "failed", reason: "no_bootable_device" });
    assert.deepEqual(plan("always", "boot_panic"), { kind: "failed", reason: "guest_panicked" });
  });

  it("increases the delay after consecutive ends", () => {
    const delays = [1, 2, 3, 4].map((ends) => restartDelayMs(ends));
    assert.deepEqual(delays, [1000, 2000, 4000, 8000]);
  });

  it("resets the delay after a healthy period", () => {
    const decision = plan("always", "panic", 7, defaultRestartLimits.healthyAfterMs);
    assert.ok(decision.kind === "restart" && decision.consecutiveEnds === 1 && decision.delayMs === 1000);
  });

  it("restarts a guest after any duration of problems on its machine", () => {
    for (const cause of ["start_failed", "boot_timeout"] as const) {
      const decision = plan("on-failure", cause, 10_000);
      assert.ok(decision.kind === "restart" && decision.delayMs === defaultRestartLimits.maximumDelayMs);
    }
  });

  it("has a delay between zero and its maximum", () => {
    fc.assert(
      fc.property(fc.integer({ min: -5, max: 10_000 }), (ends) => {
        const delay = restartDelayMs(ends);
        assert.ok(delay >= defaultRestartLimits.initialDelayMs && delay <= defaultRestartLimits.maximumDelayMs);
      }),
    );
  });
});
