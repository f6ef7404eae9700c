import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { planKernelCommandLine } from "./kernel-command-line.ts";

const plan = (image: string, vm = "", tscKhz?: number) => planKernelCommandLine({ image, vm, tscKhz });

describe("the command line of a guest's kernel", () => {
  it("combines the parameters of the image, the VM and the machine", () => {
    assert.equal(
      plan(" console=ttyS0 quiet panic=-1 reboot=t no_timer_check", "foo=1 "),
      "console=ttyS0 quiet panic=-1 reboot=t no_timer_check foo=1",
    );
    assert.equal(
      plan("console=ttyS0 panic=5", "", 2_700_000),
      "reboot=t no_timer_check tsc_early_khz=2700000 console=ttyS0 panic=5",
    );
  });

  it("contains the guest's name before the parameters of the user", () => {
    assert.equal(
      planKernelCommandLine({ image: "console=ttyS0 panic=5", vm: "hostname=own", tscKhz: undefined, hostname: "www" }),
      "reboot=t no_timer_check hostname=www systemd.hostname=www console=ttyS0 panic=5 hostname=own",
    );
  });

  it("makes Blixard's own guests ask for an address on a bridge, unless the user decides otherwise", () => {
    const onBridge = (vm: string) =>
      planKernelCommandLine({ image: "console=ttyS0 panic=5", vm, tscKhz: undefined, isBridged: true });
    assert.match(onBridge("quiet"), / blixard\.network=dhcp /);
    assert.doesNotMatch(onBridge("blixard.network=none"), /dhcp/);
  });

  it("makes the kernel report a panic and end, whatever the other parameters are", () => {
    assert.equal(plan(""), "console=ttyS0 panic=-1 reboot=t no_timer_check");
    assert.equal(
      plan("console=tty0", "panic=30"),
      "console=ttyS0 reboot=t no_timer_check console=tty0 panic=30",
      "the last console is init's",
    );
  });

  it("contains the kernel's parameters before those of init", () => {
    assert.equal(
      plan("quiet", "-- single", 1),
      "console=ttyS0 panic=-1 reboot=t no_timer_check tsc_early_khz=1 quiet -- single",
    );
    assert.equal(
      plan("quiet -- one", "ro -- two"),
      "console=ttyS0 panic=-1 reboot=t no_timer_check quiet ro -- one two",
    );
  });

  it("does not split quoted values", () => {
    const line = 'dyndbg="file a.c +p -- x" name="a b"';
    assert.equal(plan(line), `console=ttyS0 panic=-1 reboot=t no_timer_check ${line}`);
  });

  it("is refused if the kernel would truncate it", () => {
    assert.throws(() => plan("x".repeat(2100)), { code: "INVALID_ARGUMENT", field: "spec.commandLine" });
  });
});
