import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { aQemuPlan } from "#test/support/instance-note.ts";
import { planQemuArguments, stateAddress } from "./qemu-arguments.ts";
import { planChannels, planOpenedFiles, type QemuPlan } from "./qemu-plan.ts";

const plan = aQemuPlan({
  vmId: "0c8d6f2e-3e0e-4f0e-9d2a-0d3f6f1c2b3a",
  vmName: "web-1",
  hostname: "www",
  accelerator: "tcg",
  machineType: "microvm",
  vcpus: 2,
  memoryBytes: 256 * 1024 * 1024,
  kernel: { hasInitrd: true },
  traceparent: "00-11111111111111111111111111111111-2222222222222222-01",
});

function valuesOf(argv: readonly string[], name: string): string[] {
  return argv.flatMap((word, index) => (word === name ? [argv[index + 1] ?? ""] : []));
}

describe("QEMU's command line", () => {
  it("contains the guest's processors, memory, kernel and trace", () => {
    const argv = planQemuArguments(plan);
    assert.deepEqual(valuesOf(argv, "-smp"), ["2"]);
    assert.deepEqual(valuesOf(argv, "-m"), ["256M"]);
    assert.deepEqual(valuesOf(argv, "-machine"), ["microvm,pcie=on,rtc=on,firmware=qboot.rom"]);
    // Everybody on the host may read it here.
    assert.deepEqual(valuesOf(argv, "-append"), []);
    assert.ok(valuesOf(argv, "-fw_cfg").includes("name=opt/org.blixard/name,string=www"));
    assert.ok(valuesOf(argv, "-fw_cfg").includes(`name=opt/org.blixard/traceparent,string=${plan.traceparent}`));
  });

  it("passes baggage to the guest without showing it to others on the host", () => {
    const argv = planQemuArguments({ ...plan, hasBaggage: true });
    assert.ok(valuesOf(argv, "-fw_cfg").includes("name=opt/org.blixard/baggage,file=/proc/self/fd/7"));
    assert.doesNotMatch(planQemuArguments(plan).join(" "), /baggage/);
  });

  it("keeps the tables of a disk of 1 TiB in memory, so that the guest only waits for seconds for a snapshot", () => {
    const disks = [{ name: "data", fileName: "disk-data.qcow2", format: "qcow2", base: undefined }] as const;
    const [node = ""] = valuesOf(planQemuArguments({ ...plan, disks }), "-blockdev");
    const clusters = 2 ** 40 / 65_536;
    assert.equal((JSON.parse(node) as Readonly<Record<string, unknown>>)["l2-cache-size"], clusters * 8);
  });

  it("selects UEFI if the disk needs it, unless a kernel is started directly", () => {
    const argv = planQemuArguments({ ...plan, machineType: "q35", kernel: undefined, firmware: "uefi" });
    assert.deepEqual(valuesOf(argv, "-machine"), ["q35,graphics=off,pflash0=uefi,pflash1=uefi-variables"]);
    assert.match(valuesOf(argv, "-blockdev")[0] ?? "", /"node-name":"uefi","read-only":true.*"\/proc\/self\/fd\/5"/);
    assert.deepEqual(planOpenedFiles({ ...plan, kernel: undefined, firmware: "uefi" }), ["uefi"]);
    assert.doesNotMatch(planQemuArguments({ ...plan, firmware: "uefi" }).join(" "), /pflash/);
  });

  it("gives a saved guest the machine that it knows, and opens its state as this version of QEMU can", () => {
    const older = { ...plan, machineType: "q35", memory: { kind: "state" } } as const;
    assert.deepEqual(valuesOf(planQemuArguments(older), "-machine"), ["q35"]);
    assert.equal(stateAddress(older), "fd:5");
    const newer = { ...older, machineVersion: "7.2", opensStateFiles: true };
    const argv = planQemuArguments(newer);
    assert.deepEqual(valuesOf(argv, "-machine"), ["pc-q35-7.2"]);
    assert.deepEqual(valuesOf(argv, "-add-fd"), ["fd=5,set=1"]);
    assert.equal(stateAddress(newer), "file:/dev/fdset/1");
  });

  it("always enables the sandbox, without default devices, and starts the guest paused", () => {
    for (const accelerator of ["kvm", "tcg"] as const) {
      const argv = planQemuArguments({ ...plan, accelerator, machineType: "q35" });
      assert.deepEqual(valuesOf(argv, "-sandbox"), [
        "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny",
      ]);
      for (const word of ["-nodefaults", "-no-user-config", "-no-reboot", "-S"]) assert.ok(argv.includes(word));
    }
  });

  it("never allows the user network to reach the host", () => {
    const forwards = [{ protocol: "tcp", hostAddress: "127.0.0.1", hostPort: 8080, guestPort: 80 }] as const;
    const network = { kind: "user", macAddress: "52:54:00:00:00:01", forwards } as const;
    assert.deepEqual(valuesOf(planQemuArguments({ ...plan, network }), "-netdev"), [
      "user,id=net0,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:8080-:80",
    ]);
  });

  it("numbers file descriptors in the order in which the guardian passes them: channels, files", () => {
    const base = { format: "qcow2" } as const;
    const disks = [{ name: "root", fileName: "root.qcow2", format: "qcow2", base }] as const;
    const whole: QemuPlan = { ...plan, disks };
    const argv = planQemuArguments(whole);
    assert.deepEqual(planOpenedFiles(whole), ["kernel", "initrd", "disk"]);
    assert.match(argv.join(" "), /socket,id=qmp,fd=3 .*socket,id=agent,fd=4/);
    assert.deepEqual(valuesOf(argv, "-kernel"), ["/proc/self/fd/5"]);
    assert.deepEqual(valuesOf(argv, "-initrd"), ["/proc/self/fd/6"]);
    assert.match(valuesOf(argv, "-blockdev")[0] ?? "", /"\/proc\/self\/fd\/7"/);
    assert.deepEqual(planOpenedFiles({ ...plan, kernel: undefined, disks }), ["disk"]);
  });

  it("adds data for cloud-init after all disks, and a port for the QEMU guest agent, without showing the data on the host", () => {
    const base = { format: "qcow2" } as const;
    const disks = [{ name: "root", fileName: "root.qcow2", format: "qcow2", base }] as const;
    const whole: QemuPlan = { ...plan, disks, hasSeed: true };
    const argv = planQemuArguments(whole);
    assert.deepEqual(planChannels(whole), ["qmp", "agent", "qemu-agent"]);
    assert.deepEqual(planOpenedFiles(whole), ["kernel", "initrd", "disk", "seed"]);
    const [, seed = ""] = valuesOf(argv, "-blockdev");
    // After 0 to 2, three channels, and three other files.
    assert.match(seed, /"read-only":true.*"\/proc\/self\/fd\/9"/);
    assert.match(argv.join(" "), /socket,id=qemu-agent,fd=5 .*name=org\.qemu\.guest_agent\.0/);
  });

  it("contains a systemd unit for guests without cloud-init, on machines that support this", () => {
    const valuesFor = (machineType: "q35" | "microvm") =>
      valuesOf(planQemuArguments({ ...plan, machineType, hasSeed: true }), "-smbios");
    assert.deepEqual(valuesFor("microvm"), []);
    const [unit = "", dropIn = ""] = valuesFor("q35");
    assert.match(
      unit,
      /^type=11,value=io\.systemd\.credential\.binary:systemd\.extra-unit\.blixard-settings\.service=[\w+/=]+$/,
    );
    assert.match(
      Buffer.from(dropIn.split(/=(?=[\w+/]+=*$)/).at(-1) ?? "", "base64").toString(),
      /^Wants=blixard-settings\.service$/m,
    );
  });

  it("never follows a backing file of an image", () => {
    const base = { format: "qcow2" } as const;
    const disks = [{ name: "root", fileName: "root.qcow2", format: "qcow2", base }] as const;
    const [node = ""] = valuesOf(planQemuArguments({ ...plan, disks }), "-blockdev");
    const { backing } = JSON.parse(node) as { backing: { backing: unknown; "read-only": boolean } };
    assert.deepEqual([backing.backing, backing["read-only"]], [null, true]);
  });

  it("boots from the root disk if there is no kernel", () => {
    const disks = [{ name: "root", fileName: "root", format: "raw", base: undefined }] as const;
    const devices = valuesOf(planQemuArguments({ ...plan, kernel: undefined, disks }), "-device");
    assert.deepEqual(
      devices.filter((device) => device.includes("bootindex")),
      ["virtio-blk-pci,drive=disk0,id=disk0,serial=root,werror=stop,bootindex=0"],
    );
  });
});
