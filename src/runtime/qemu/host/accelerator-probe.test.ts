import assert from "node:assert/strict";
import { chmod, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import {
  createProbeRom,
  judgeProbe,
  type ProbeGuestOptions,
  type ProbeRun,
  runProbeGuest,
} from "./accelerator-probe.ts";

const passed: ProbeRun = { exitCode: 85, letters: "RPLIU", timedOut: false, stderr: "", durationMs: 42.6 };
const crashed: ProbeRun = { ...passed, exitCode: 0 };
const hung: ProbeRun = { ...passed, exitCode: undefined, timedOut: true };

describe("the result of a test guest", () => {
  it("means that KVM is usable only if the guest finished and QEMU ended with the guest's exit code", () => {
    assert.deepEqual(judgeProbe(passed), { usable: true, reason: "probe guest ran in 43 ms" });
    for (const letters of ["", "R", "RP", "RPL", "RPLI", "RPLIUU", "UILPR"]) {
      assert.equal(judgeProbe({ ...passed, letters }).usable, false, letters);
    }
    for (const exitCode of [0, 1, 84, undefined]) assert.equal(judgeProbe({ ...passed, exitCode }).usable, false);
  });

  for (const [run, reason] of [
    [{ ...hung, letters: "" }, /did not get beyond starting in time$/],
    [{ ...hung, letters: "RPL" }, /did not get beyond waiting for a timer interrupt in time$/],
    [{ ...crashed, letters: "RPLI" }, /the probe guest crashed while in user mode$/],
    [{ ...crashed, letters: "RX" }, /the probe guest crashed while writing nonsense$/],
    [{ ...crashed, letters: "RPLS" }, /emulates every instruction/],
    [
      { ...crashed, letters: "", exitCode: 1, stderr: "warning\nno KVM, sorry\n" },
      /^QEMU cannot use KVM: no KVM, sorry$/,
    ],
  ] as const) {
    it(`contains the failure: ${reason.source}`, () => assert.match(judgeProbe(run).reason, reason));
  }

  it("says nothing about KVM after a timeout, and tells a missing device from one that guests may not open", () => {
    const refusal = (why: string): ProbeRun => {
      const stderr = `Could not access KVM kernel module: ${why}\nqemu-system-x86_64: -accel kvm: failed to initialize kvm: ${why}\n`;
      return { ...crashed, letters: "", exitCode: 1, stderr };
    };
    assert.equal(judgeProbe({ ...hung, letters: "" }).problem, "no_answer");
    assert.equal(judgeProbe(refusal("No such file or directory")).problem, "missing");
    assert.equal(judgeProbe(refusal("Operation not permitted")).problem, "refused");
    assert.equal(judgeProbe(refusal("Permission denied")).problem, "refused");
  });
});

describe("the ROM", () => {
  it("has 64 KiB, and a jump to its code at the processor's start address", () => {
    const rom = createProbeRom();
    assert.equal(rom.length, 65_536);
    assert.deepEqual([...rom.subarray(0xfff0, 0xfff6)], [0xea, 0, 0, 0, 0xf0, 0]);
    assert.notEqual(rom[0], 0);
  });
});

describe("probing this host", () => {
  const qemuPath = findTool("qemu-system-x86_64", {
    path: process.env["PATH"] ?? "",
    cacheDir: findCacheDir(process.env),
  });
  let root: string;
  let options: ProbeGuestOptions;
  before(async () => {
    root = await mkdtemp(join(tmpdir(), "blixard-probe-"));
    options = { qemuPath, directory: root, clock: createSystemClock() };
  });
  after(() => rm(root, { recursive: true }));

  /** A program in QEMU's place. */
  async function fakeQemu(script: string): Promise<string> {
    const directory = await mkdtemp(join(tmpdir(), "blixard-fake-"));
    after(() => rm(directory, { recursive: true }));
    const path = join(directory, "qemu");
    await writeFile(path, `#!/bin/sh\n${script}\n`);
    await chmod(path, 0o755);
    return path;
  }

  it("works with an emulated processor, so a failure with KVM is caused by KVM", async () => {
    const run = await runProbeGuest("tcg", options);
    assert.deepEqual({ ...run, durationMs: 0 }, { ...passed, durationMs: 0 });
    assert.deepEqual(await readdir(root), []);
  });

  it("kills a guest that hangs, and reports its progress", async () => {
    const qemu = await fakeQemu("printf RP; exec sleep 600");
    const run = await runProbeGuest("kvm", { ...options, qemuPath: qemu, timeoutMs: 1_500 });
    assert.match(judgeProbe(run).reason, /did not get beyond entering long mode/);
    assert.deepEqual(await readdir(root), []);
  });

  it("starts QEMU in the same jail as other guests", async () => {
    const wrapper = [await fakeQemu('printf "%s " "$1" "$2" "$3"'), "--as-user"];
    const { letters } = await runProbeGuest("tcg", { ...options, jail: { wrapper } });
    assert.equal(letters, `--as-user ${qemuPath} -M `);
  });

  it("ends when its caller cancels, and leaves no files", async () => {
    const controller = new AbortController();
    const qemu = await fakeQemu("exec sleep 600");
    const running = runProbeGuest("kvm", { ...options, qemuPath: qemu, signal: controller.signal });
    controller.abort(new Error("enough"));
    await assert.rejects(running, /enough/);
    assert.deepEqual(await readdir(root), []);
  });

  it("names the folder if it is not writable", async () => {
    await assert.rejects(runProbeGuest("tcg", { ...options, directory: join(root, "missing") }), {
      code: "DATA_DIRECTORY_UNUSABLE",
    });
  });
});
