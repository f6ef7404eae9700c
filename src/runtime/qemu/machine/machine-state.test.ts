import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { anInstanceNote } from "#test/support/instance-note.ts";
import type { GuestBoot } from "../../runtime.ts";
import { activityOf } from "../monitor/run-state.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { QEMU_AGENT_CHANNEL } from "../plan/qemu-plan.ts";
import { bootMsOf, type MachineInput, newMachineState, planAdoption, stepMachine } from "./machine-state.ts";
import { findBootAtExit } from "./program-exit.ts";

const begun = { kind: "begun" } as const;
const reported = { kind: "agent_reported", boot: { hypervisorStartTimeMs: 40, marks: {} } as GuestBoot } as const;
const known = { source: "guest", boot: undefined, timeMs: 7 } as const;

/** @param memory undefined: the guest boots */
function machineWith(note: Partial<InstanceNote>, memory?: "state" | "arriving" | "private") {
  const plan = { memory: memory && { kind: memory } };
  return newMachineState(anInstanceNote({ kernelCommandLine: "", expectsAgent: true, ...note }, plan), 0);
}

/** The effects of each input. */
function follow(state: ReturnType<typeof machineWith>, ...inputs: readonly MachineInput[]): string[] {
  return inputs.map((input) => {
    const next = stepMachine(state, input, 100);
    state = next.state;
    return next.effects.map(({ kind }) => kind).join(" ");
  });
}

describe("a guest", () => {
  test("is reported as ready once, when the expected sign shows", () => {
    const effects = follow(machineWith({}), begun, { kind: "sign", source: "ssh" }, reported, reported);
    assert.deepEqual(effects, ["watch_port greet_agent", "", "report record", ""]);
    assert.equal(bootMsOf(stepMachine(machineWith({}), reported, 100).state), 60);
  });

  test("that ends before it is ready has the boot of its last bytes", () => {
    const exit = { cause: "completed", exitCode: 0, signal: undefined, detail: "", timeMs: 2500 } as const;
    const bootAfter = (state: ReturnType<typeof machineWith>, words: unknown) => {
      const boot = findBootAtExit(`\n${JSON.stringify({ type: "exit", boot: words })}\n`, 3);
      const [effect] = stepMachine(state, { kind: "exited", exit, boot }, 2600).effects;
      return effect?.kind === "close" ? effect.boot : assert.fail("it is not closed");
    };
    const words = ["b1", "2310", "init=1.20 agent=1.90"];
    assert.partialDeepStrictEqual(bootAfter(machineWith({}), words), {
      uptimeSeconds: 2.31,
      marks: { init: 1.2, agent: 1.9 },
      receivedTimeMs: 2500,
    });
    for (const invalid of [undefined, ["b1", "soon"]]) assert.equal(bootAfter(machineWith({}), invalid), undefined);
    const ready = stepMachine(machineWith({}), reported, 100).state;
    for (const state of [ready, machineWith({}, "private")]) assert.equal(bootAfter(state, words), undefined);
  });

  test("that has given up a ready command is ready, and says that it is unchecked", () => {
    const boot = { ...reported.boot, marks: { unchecked: 60 } };
    assert.equal(stepMachine(machineWith({}), { ...reported, boot }, 100).state.ready?.source, "unchecked");
  });

  test("that boots from its disk has its firmware watched, and its QEMU guest agent asked", () => {
    const state = machineWith({ kernelCommandLine: undefined, expectsAgent: false, mayReport: true });
    const effects = follow(state, begun, { kind: "channel_opened", label: QEMU_AGENT_CHANNEL });
    assert.deepEqual(effects, ["watch_firmware watch_port greet_agent", "watch_qemu_agent"]);
  });

  test("from a template is only watched when it has its own identity", () => {
    assert.deepEqual(follow(machineWith({ readyPort: 80 }, "private"), begun, reported), ["greet_agent", "watch_port"]);
  });

  test("that was suspended or has moved begins a new session with its agent, which also corrects its clock", () => {
    for (const memory of ["state", "arriving"] as const)
      assert.match(follow(machineWith({}, memory), begun)[0] ?? "", /greet_agent/);
  });

  test("is said to have a clock that is behind after a pause or a suspension, unless its agent corrects it", () => {
    const warns = (state: ReturnType<typeof machineWith>, input: MachineInput): boolean =>
      /"warned".*clock.*is behind/.test(JSON.stringify(stepMachine(state, input, 100).effects));
    const [alone, resumed] = [{ expectsAgent: false }, { kind: "resumed" } as const];
    assert.deepEqual([warns(machineWith(alone), resumed), warns(machineWith(alone, "state"), begun)], [true, true]);
    assert.deepEqual([warns(machineWith({}), resumed), warns(machineWith({}, "state"), reported)], [false, false]);
    const withCloudInit = stepMachine(machineWith({ ...alone, mayReport: true }), reported, 100).state;
    assert.equal(warns(withCloudInit, resumed), false, "cloud-init has started the agent");
    assert.equal(warns(machineWith(alone), begun), false, "it has only booted");
  });

  test("that an earlier daemon saw ready is not waited for", () => {
    const adopted = { kind: "adopted", known } as const;
    assert.deepEqual(follow(machineWith({}), adopted), ["report greet_agent"]);
  });

  test("causes nothing after the daemon has let it go", () => {
    const late = [reported, { kind: "failed", reason: "start_failed" }] as const;
    assert.deepEqual(follow(machineWith({}), { kind: "let_go" }, ...late), ["close", "", ""]);
  });
});

test("a guest of an earlier daemon continues where that one stopped, but never runs if it may belong to another host", () => {
  const cases = [
    [undefined, "prelaunch", undefined, "begin"],
    [undefined, "paused", undefined, "watch"],
    [undefined, "a-later-state", undefined, "watch"],
    ["private", "paused", undefined, "begin"],
    ["state", "paused", known, "watch"],
    ["arriving", "inmigrate", undefined, "kill"],
    ["arriving", "paused", undefined, "kill"],
    ["arriving", "running", undefined, "watch"],
  ] as const;
  for (const [memory, runState, ready, plan] of cases) {
    assert.equal(planAdoption(machineWith({}, memory), activityOf(runState), ready), plan, `${memory} ${runState}`);
  }
});
