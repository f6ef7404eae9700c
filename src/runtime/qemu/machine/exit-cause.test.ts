import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { GuestExit } from "#guardian/protocol.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import { findComplaints, planVmExit } from "./exit-cause.ts";

function exitWith(more: Partial<GuestExit>): GuestExit {
  return { code: 0, signal: undefined, timeMs: 1, reason: "", stderrTail: "", channelTails: {}, ...more };
}

/** What the console ended with when the guest restarted its machine. */
const resetAfter = (...lines: readonly string[]): Partial<GuestExit> => ({
  channelTails: {
    ...saidQmp({ event: "SHUTDOWN", data: { reason: "guest-reset" } }).channelTails,
    serial: lines.join("\r\n"),
  },
});
const noRoot = [
  "[    4.444856] Kernel panic - not syncing: VFS: Unable to mount root fs on unknown-block(0,0)",
  "[    4.445329] CPU: 0 PID: 1 Comm: swapper/0 Not tainted 6.1.0-58-cloud-amd64 #1",
];

function saidQmp(...events: readonly unknown[]): Partial<GuestExit> {
  const lines = events.map((event) => `${JSON.stringify(event)}\n`).join("");
  return { channelTails: { qmp: `cut off line"}\n${lines}` } };
}

const shutdown = (reason: string): Partial<GuestExit> => saidQmp({ event: "SHUTDOWN", data: { guest: true, reason } });

describe("the cause of a guest's end", () => {
  const cases: readonly [string, Partial<GuestExit>, VmExitCause][] = [
    ["powered off", shutdown("guest-shutdown"), "shutdown"],
    ["panicked", saidQmp({ event: "GUEST_PANICKED" }, { event: "SHUTDOWN", data: { reason: "guest-panic" } }), "panic"],
    ["restarted itself", shutdown("guest-reset"), "reboot"],
    ["restarted itself in order", resetAfter("[   12.3] reboot: Restarting system"), "reboot"],
    ["had no root file system", resetAfter(...noRoot), "boot_panic"],
    ["panicked later, without a word to QEMU", resetAfter("Kernel panic - not syncing: Fatal exception"), "panic"],
    ["showed an old panic, then rebooted", resetAfter(...noRoot, "reboot: Restarting system"), "reboot"],
    [
      "found nothing to boot",
      resetAfter("Booting from Hard Disk...", "No bootable device.  Retrying in 0 seconds."),
      "no_bootable_device",
    ],
    ["was ended by a signal that QEMU obeyed", shutdown("host-signal"), "killed"],
    ["was killed from outside", { code: undefined, signal: "SIGKILL" }, "killed"],
    ["was killed for memory", { code: undefined, signal: "SIGKILL", memoryKill: "host" }, "host_out_of_memory"],
    ["hung", saidQmp({ event: "WATCHDOG" }, { event: "SHUTDOWN", data: { reason: "guest-reset" } }), "watchdog"],
    ["lost a crashing hypervisor", { code: undefined, signal: "SIGSEGV" }, "crash"],
    ["lost a hypervisor that gave up", { code: 1 }, "crash"],
    ["ended without a word", {}, "shutdown"],
    ["was not ready in time", { reason: "boot_timeout", code: undefined, signal: "SIGKILL" }, "boot_timeout"],
    ["was ended by force, politely", { reason: "forced", ...shutdown("host-signal") }, "killed"],
    ["was fenced", { reason: "fenced", code: undefined, signal: "SIGKILL" }, "fenced"],
    [
      "had a disk without boot code",
      { reason: "not_bootable", code: undefined, signal: "SIGKILL" },
      "no_bootable_device",
    ],
    ["lost its guardian", { reason: "guardian_lost" }, "guardian_lost"],
    ["lost its host", { reason: "host_rebooted" }, "host_rebooted"],
  ];
  for (const [name, exit, cause] of cases) {
    it(`is ${cause} when it ${name}`, () => {
      assert.equal(planVmExit(exitWith(exit)).cause, cause);
    });
  }

  it("contains the kernel's error message", () => {
    const detail = (...lines: readonly string[]) => planVmExit(exitWith(resetAfter(...lines))).detail;
    assert.equal(detail(...noRoot), "the guest's kernel panicked: VFS: Unable to mount root fs on unknown-block(0,0)");
    assert.match(detail("Kernel panic - not syncing: Too many boot init vars at `word33'"), /Too many boot init vars/);
    assert.match(detail("No bootable device.  Retrying"), /no bootable device/);
    const late = { ...resetAfter(...noRoot), reason: "boot_timeout" } as const;
    assert.match(planVmExit(exitWith(late)).detail, /its agent did not report; .*Unable to mount root fs/);
    assert.match(
      planVmExit(exitWith(late), { readyPort: 80 }).detail,
      /port 80 accepted no connection; .*Unable to mount root fs/,
    );
  });

  it("contains the last 4 KiB of QEMU's output", () => {
    const exit = planVmExit(exitWith({ code: 1, stderrTail: `${"x".repeat(5000)}the reason\n` }));
    assert.equal(exit.detail.length, 4096);
    assert.match(exit.detail, /the reason$/);
  });

  it("does not depend on output that a guest can cause in QEMU", () => {
    const tail = `null\n[]\n{"event":7}\n{"event":"SHUTDOWN","data":null}\n${"{".repeat(3000)}`;
    assert.equal(planVmExit(exitWith({ channelTails: { qmp: tail } })).cause, "shutdown");
  });
});

describe("the end of a container's program", () => {
  const reported = (report: object, serial = ""): Partial<GuestExit> => {
    const line = JSON.stringify({ type: "exit", code: 0, signal: 0, outOfMemory: false, stopped: false, ...report });
    const agent = `cut off"}\n{"type":"stats","id\n${line}\n`;
    return { channelTails: { ...shutdown("guest-shutdown").channelTails, agent, serial } };
  };
  const cases: readonly [string, Partial<GuestExit>, VmExitCause, (number | string)?][] = [
    ["exit code 0 is a success", reported({}), "completed", 0],
    ["another exit code is a failure", reported({ code: 42 }), "program_failed", 42],
    ["exit code 137 is not a signal", reported({ code: 137 }), "program_failed", 137],
    ["a signal has its name", reported({ signal: 6 }), "program_failed", "SIGABRT"],
    ["a lack of memory is named", reported({ signal: 9, outOfMemory: true }), "out_of_memory", "SIGKILL"],
    ["the stop signal is not a failure", reported({ signal: 15, stopped: true }), "shutdown", "SIGTERM"],
    ["its output changes nothing", reported({}, noRoot.join("\n")), "completed", 0],
    ["a report with wrong types does not count", reported({ code: "1" }), "shutdown"],
    ["QEMU's exit code is not the program's", { code: 1 }, "crash"],
    ["QEMU's signal is not the program's", { code: undefined, signal: "SIGSEGV" }, "crash"],
  ];
  for (const [name, exit, cause, how] of cases) {
    it(name, () => {
      const planned = planVmExit(exitWith(exit));
      assert.deepEqual([planned.cause, planned.exitCode ?? planned.signal], [cause, how]);
    });
  }

  it("an illegal instruction names the setting of the processor, also if a shell reports it", () => {
    const detailOf = (report: object): string => planVmExit(exitWith(reported(report))).detail;
    assert.match(detailOf({ signal: 4 }), /^killed by SIGILL\. .*AVX.*cpu = "host".*--cpu host$/);
    assert.match(detailOf({ code: 132 }), /^exit code 132\. .*cpu = "host"/);
    assert.equal(detailOf({ signal: 11 }), "killed by SIGSEGV");
  });
});

describe("the first line of an exit's details, which the CLI and the log show,", () => {
  const firstLine = (more: Partial<GuestExit>): string => {
    const { cause, detail } = planVmExit(exitWith(more));
    return `${cause}: ${detail.split("\n")[0]}`;
  };

  it("has QEMU's reason for a failed start, not its warnings", () => {
    const reason = "qemu-system-x86_64: -accel kvm: failed to initialize kvm: Operation not permitted";
    const stderrTail = `qemu-system-x86_64: warning: something else\n${reason}\nA hint.\n`;
    assert.equal(firstLine({ code: 1, stderrTail }), `crash: the hypervisor ended with exit code 1: ${reason}`);
  });

  it("has QEMU's reason if KVM could not continue the guest, however long the rest is", () => {
    const stderrTail = `KVM internal error. Suberror: 1\n${"RAX=0000000000000000\n".repeat(190)}qemu-system-x86_64: terminating on signal 15\n`;
    const reason = "cannot_continue";
    assert.match(firstLine({ reason, stderrTail }), /^crash: QEMU halted .*: KVM internal error\. Suberror: 1$/);
  });

  it("says whether the guest powered off when its host was shut down", () => {
    const reason = "host_shutdown";
    assert.equal(firstLine({ reason, ...shutdown("guest-shutdown") }), "host_shutdown: the guest powered off");
    assert.match(firstLine({ reason, ...shutdown("host-signal") }), /^host_shutdown: .* without a power-off/);
  });
});

it("warns of what QEMU says about a running guest, but not about its own options", () => {
  const stderr =
    "qemu-system-x86_64: warning: an option is deprecated\nqemu-system-x86_64: Slirp: Failed to send packet\n";
  assert.deepEqual(findComplaints(stderr), ["QEMU reports: Slirp: Failed to send packet"]);
});
