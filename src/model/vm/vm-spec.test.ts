import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { parseImageName, parseLabels, parseOperationId, parseVmName } from "../names.ts";
import { completeVmSpec, parseVmSpec, parseVmSpecValues, type VmSpecInput } from "./vm-spec.ts";

const refusedField = (input: VmSpecInput): string | undefined => {
  try {
    parseVmSpec({ image: "demo", ...input });
  } catch (error) {
    assert.ok(error instanceof BlixardError && error.code === "INVALID_ARGUMENT", String(error));
    assert.ok(error.hint !== undefined && error.message !== "");
    return error.field;
  }
  return undefined;
};

describe("a VM's spec", () => {
  it("needs only an image", () => {
    assert.partialDeepStrictEqual(parseVmSpec({ image: "demo" }), {
      vcpus: 1,
      memoryBytes: 268_435_456,
      image: "demo",
      hostname: "",
      commandLine: "",
      network: { kind: "none" },
      disks: [],
      onNodeLoss: "restart",
      acceptDiskLoss: false,
      labels: {},
      restartPolicy: "on-failure",
      bootTimeoutMs: 0,
      stopTimeoutMs: 0,
      guestAgent: undefined,
    });
  });

  it("treats zero and empty values as the default, as in messages", () => {
    const spec = parseVmSpec({ image: "demo", vcpus: 0, memoryBytes: 0n, restartPolicy: "", onNodeLoss: "" });
    assert.deepEqual(spec, parseVmSpec({ image: "demo" }));
  });

  it("is refused beyond the limits, with the name of the field", () => {
    assert.equal(refusedField({ image: "" }), "spec.image");
    assert.equal(refusedField({ vcpus: 65 }), "spec.vcpus");
    assert.equal(refusedField({ hostname: "db_1" }), "spec.hostname");
    for (const hostname of ["-db", "db.", "a..b", "a-.b", "10.0.0.1"])
      assert.equal(refusedField({ hostname }), "spec.hostname");
    assert.equal(parseVmSpec({ image: "app", hostname: "mx.example.com" }).hostname, "mx.example.com");
    assert.equal(refusedField({ vcpus: 1.5 }), "spec.vcpus");
    assert.equal(refusedField({ memoryBytes: 1 }), "spec.memoryBytes");
    assert.equal(refusedField({ memoryBytes: 64 * 1024 * 1024 + 1 }), "spec.memoryBytes");
    assert.equal(refusedField({ memoryBytes: 2n ** 63n }), "spec.memoryBytes");
    assert.equal(refusedField({ commandLine: "a".repeat(1025) }), "spec.commandLine");
    assert.equal(refusedField({ commandLine: "quiet\ninit=/bin/sh" }), "spec.commandLine");
    assert.equal(refusedField({ bootTimeoutMs: Number.NaN }), "spec.bootTimeout");
    assert.equal(refusedField({ environment: ["A=1", "B"] }), "spec.environment[1]");
    assert.equal(refusedField({ command: ["a\u0000b"] }), "spec.command[0]");
    assert.equal(refusedField({ command: ["a".repeat(70_000)] }), "spec.command");
    assert.equal(refusedField({ entrypoint: [""] }), "spec.entrypoint");
    assert.equal(refusedField({ user: "ada staff" }), "spec.user");
    assert.equal(refusedField({ restartPolicy: "sometimes" }), "spec.restartPolicy");
    assert.equal(refusedField({ labels: { "": "x" } }), "spec.labels");
    assert.equal(refusedField({ labels: { tier: "a\u0000b" } }), "spec.labels.tier");
  });

  it("has settings for a program only if the image is a container image", () => {
    const values = parseVmSpecValues({ image: "debian", environment: ["A=1"] });
    assert.throws(() => completeVmSpec(values, { imageHasDisk: true, isContainerImage: false }), {
      field: "spec.environment",
      message: /"debian" is not a container image/,
    });
    assert.deepEqual(completeVmSpec(values, { imageHasDisk: true, isContainerImage: true }).environment, ["A=1"]);
  });

  it("chooses a machine type only if it can start the image", () => {
    const values = parseVmSpecValues({ image: "debian", machine: "microvm" });
    assert.equal(completeVmSpec(values, { imageHasDisk: true, imageHasKernel: true }).machine, "microvm");
    assert.throws(() => completeVmSpec(values, { imageHasDisk: true, imageHasKernel: false }), {
      code: "INVALID_ARGUMENT",
      field: "spec.machine",
    });
    assert.equal(refusedField({ machine: "pc" }), "spec.machine");
  });

  it("names a ready port only if the node can reach it", () => {
    const publish = (guestPort: number, protocol = "tcp") =>
      ({ kind: "user", ports: [{ guestPort, protocol }] }) as const;
    assert.equal(refusedField({ readyPort: 80 }), "spec.readyPort");
    assert.equal(refusedField({ readyPort: 80, network: publish(80, "udp") }), "spec.readyPort");
    assert.equal(refusedField({ readyPort: 80, network: publish(81) }), "spec.readyPort");
    assert.equal(refusedField({ readyPort: 80, network: publish(80) }), undefined);
    assert.equal(refusedField({ readyPort: 80, network: { kind: "private", network: "shop" } }), undefined);
  });

  it("keeps a VM with a persistent disk on its node, unless the user accepts the loss", () => {
    const disks = [{ name: "data", sizeBytes: 1 << 30, kind: "persistent" }];
    assert.equal(parseVmSpec({ image: "demo", disks }).onNodeLoss, "hold");
    assert.equal(refusedField({ disks, onNodeLoss: "restart" }), "spec.onNodeLoss");
    assert.equal(parseVmSpec({ image: "demo", disks, acceptDiskLoss: true }).onNodeLoss, "restart");
    const held = parseVmSpec({ image: "demo", disks, onNodeLoss: "hold", acceptDiskLoss: true });
    assert.equal(held.onNodeLoss, "hold");
  });

  it("with two disk copies has only persistent disks, and never starts without their data", () => {
    const data = { name: "data", sizeBytes: 2 ** 20 };
    const disks = [{ ...data, kind: "persistent" }];
    const { diskCopies, onNodeLoss } = parseVmSpec({ image: "demo", disks, diskCopies: 2 });
    assert.deepEqual([diskCopies, onNodeLoss], [2, "hold"]);
    for (const refused of [{}, { disks: [data] }, { disks, acceptDiskLoss: true }, { disks, onNodeLoss: "restart" }]) {
      assert.equal(refusedField({ ...refused, diskCopies: 2 }), "spec.diskCopies");
    }
    const values = parseVmSpecValues({ image: "debian", rootDisk: "ephemeral", diskCopies: 2 });
    assert.throws(() => completeVmSpec(values, { imageHasDisk: true }), { field: "spec.diskCopies" });
  });

  it("keeps the copy of an image's disk, and the VM, on its node, unless the disk is ephemeral", () => {
    const complete = (input: VmSpecInput) =>
      completeVmSpec(parseVmSpecValues({ image: "debian", ...input }), { imageHasDisk: true });
    assert.deepEqual([complete({}).rootDisk, complete({}).onNodeLoss], ["persistent", "hold"]);
    assert.equal(complete({ rootDisk: "ephemeral" }).onNodeLoss, "restart");
    const accepted = complete({ acceptDiskLoss: true });
    assert.deepEqual([accepted.rootDisk, accepted.onNodeLoss], ["persistent", "restart"]);
    assert.throws(() => complete({ onNodeLoss: "restart" }), {
      field: "spec.onNodeLoss",
      hint: 'Use "hold", choose an ephemeral root disk, or set accept_disk_loss to say that the loss is accepted.',
    });
  });

  it("has a different name for every disk", () => {
    const disk = { name: "data", sizeBytes: 1 << 20 };
    assert.equal(refusedField({ disks: [disk, disk] }), "spec.disks[1].name");
    assert.equal(refusedField({ disks: [{ ...disk, name: "root" }] }), "spec.disks[0].name", "the image's disk has it");
    assert.equal(
      refusedField({ disks: [{ name: "a-name-too-long-for-virtio", sizeBytes: 1 << 20 }] }),
      "spec.disks[0].name",
    );
    assert.equal(refusedField({ disks: [{ name: "data" }] }), "spec.disks[0].sizeBytes");
  });

  it("uses every host port only once", () => {
    const network = (...ports: { hostAddress?: string; hostPort?: number; guestPort?: number; protocol?: string }[]) =>
      refusedField({ network: { kind: "user", ports } });
    assert.equal(network({ hostPort: 80, guestPort: 80 }, { hostPort: 80, guestPort: 81, protocol: "udp" }), undefined);
    assert.equal(network({ guestPort: 80 }, { guestPort: 80 }), undefined);
    assert.equal(
      network({ hostPort: 80, guestPort: 80 }, { hostPort: 80, guestPort: 81 }),
      "spec.network.user.ports[1]",
    );
    assert.equal(
      network({ hostPort: 80, guestPort: 80 }, { hostAddress: "0.0.0.0", hostPort: 80, guestPort: 81 }),
      "spec.network.user.ports[1]",
    );
    assert.equal(network({ hostPort: 80 }), "spec.network.user.ports[0].guestPort");
    assert.equal(network({ hostAddress: "1.2.3", guestPort: 1 }), "spec.network.user.ports[0].hostAddress");
    assert.equal(network({ hostAddress: "127.0.0.1-:22", guestPort: 1 }), "spec.network.user.ports[0].hostAddress");
  });

  it("accepts a bridge with a valid Linux name, and a unicast MAC address", () => {
    const bridge = (name: string, macAddress?: string) =>
      refusedField({ network: { kind: "bridge", bridge: name, macAddress } });
    assert.equal(bridge("br0", "52:54:00:AB:cd:ef"), undefined);
    assert.equal(bridge("br0,script=/bin/sh"), "spec.network.bridge.bridge");
    assert.equal(bridge("br0", "53:54:00:00:00:00"), "spec.network.bridge.macAddress");
  });
});

describe("names", () => {
  it("of VMs are host names that differ from IDs", () => {
    assert.equal(parseVmName("web-1"), "web-1");
    for (const name of [
      "",
      "1web",
      "Web",
      "web.1",
      "a".repeat(64),
      "a\n",
      undefined,
      7,
      "abcdef01-0000-4000-8000-000000000000",
    ]) {
      assert.throws(() => parseVmName(name), { code: "INVALID_ARGUMENT", field: "name" }, String(name));
    }
  });

  it("of images may contain versions", () => {
    assert.equal(parseImageName("debian-12.5_cloud"), "debian-12.5_cloud");
    for (const name of ["", ".hidden", "../etc", "Demo", "a/b"]) {
      assert.throws(() => parseImageName(name), { code: "INVALID_ARGUMENT" }, name);
    }
  });

  it("of operations are optional", () => {
    assert.equal(parseOperationId(""), undefined);
    assert.equal(parseOperationId("5f0c.deploy:1"), "5f0c.deploy:1");
    assert.throws(() => parseOperationId("a b"), { code: "INVALID_ARGUMENT", field: "operationId" });
  });

  it("of labels are limited", () => {
    const labels = Object.fromEntries(Array.from({ length: 65 }, (_, index) => [`k${index}`, ""]));
    assert.throws(() => parseLabels(labels), { code: "INVALID_ARGUMENT" });
  });
});
