import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { describe, it } from "node:test";
import { agentProgram } from "../seed/agent-program.ts";
import { buildCloudInitSeed, type SeedOptions } from "./cloud-init-seed.ts";

const SECTOR_BYTES = 2048;
const vm: SeedOptions = {
  vmId: "0c8d6f2e-3e0e-4f0e-9d2a-0d3f6f1c2b3a",
  hostname: "www",
  sshKeys: [],
  userData: "",
  network: undefined,
  hasTelemetry: true,
};

/** The files as a reader of ISO 9660 finds them, from the volume's descriptor on. */
function readVolume(volume: Buffer): { readonly label: string; readonly files: ReadonlyMap<string, string> } {
  const descriptor = volume.subarray(16 * SECTOR_BYTES);
  assert.equal(descriptor.toString("latin1", 1, 6), "CD001");
  assert.equal(descriptor.readUInt32LE(80) * SECTOR_BYTES, volume.length, "the volume says its size");
  const files = new Map<string, string>();
  let offset = descriptor.readUInt32LE(156 + 2) * SECTOR_BYTES;
  for (let length = volume[offset] ?? 0; length > 0; length = volume[offset] ?? 0) {
    const record = volume.subarray(offset, offset + length);
    const start = record.readUInt32LE(2) * SECTOR_BYTES;
    const name = record.toString("latin1", 33, 33 + (record[32] ?? 0));
    if (name.length > 1) files.set(name, volume.toString("utf8", start, start + record.readUInt32LE(10)));
    offset += length;
  }
  return { label: descriptor.toString("latin1", 40, 72).trim(), files };
}

describe("the data for cloud-init", () => {
  it("is on a volume that cloud-init recognizes, with the guest's name and keys", () => {
    const sshKeys = ["ssh-ed25519 AAAA ada@laptop"];
    const { label, files } = readVolume(buildCloudInitSeed({ ...vm, sshKeys }));
    assert.equal(label, "cidata");
    assert.deepEqual(files.keys().toArray(), ["META-DATA.;1", "SETTINGS.;1", "USER-DATA.;1", "VENDOR-DATA.;1"]);
    assert.deepEqual(JSON.parse(files.get("META-DATA.;1") ?? ""), {
      "instance-id": vm.vmId,
      "local-hostname": "www",
      "public-keys": sshKeys,
    });
  });

  it("contains user data of any length without changes", () => {
    for (const userData of ["#!/bin/sh\necho ü", `#cloud-config\n# ${"long ".repeat(10_000)}`]) {
      const { files } = readVolume(buildCloudInitSeed({ ...vm, userData }));
      assert.equal(files.get("USER-DATA.;1"), `${userData}\n`);
    }
  });

  it("contains the addresses of the guest's network and a name server only with egress, or enables DHCP on a bridge", () => {
    const configOf = (kind: "user" | "tap", egress = false): unknown => {
      const network = { kind, macAddress: "52:54:00:00:00:01", egress, forwards: [], interfaceName: "" };
      const { files } = readVolume(buildCloudInitSeed({ ...vm, network }));
      return JSON.parse(files.get("NETWORK-CONFIG.;1") ?? "");
    };
    const match = { macaddress: "52:54:00:00:00:01" };
    const settings = { match, addresses: ["10.0.2.15/24"], routes: [{ to: "0.0.0.0/0", via: "10.0.2.2" }] };
    const nameservers = { addresses: ["10.0.2.3"] };
    assert.deepEqual(configOf("user"), { version: 2, ethernets: { eth0: settings } });
    assert.deepEqual(configOf("user", true), { version: 2, ethernets: { eth0: { ...settings, nameservers } } });
    assert.deepEqual(configOf("tap"), {
      version: 2,
      ethernets: { eth0: { match, dhcp4: true, "dhcp4-overrides": { "use-domains": true } } },
    });
  });

  it("contains the agent and its hooks as scripts for any shell, with the OTLP ports unless the guest keeps them", () => {
    for (const hasTelemetry of [false, true]) {
      const script = readVolume(buildCloudInitSeed({ ...vm, hasTelemetry })).files.get("VENDOR-DATA.;1") ?? "";
      assert.match(script, /^#cloud-boothook\n#!\/bin\/sh\n/);
      assert.equal(script.includes("telemetry=4317,4318"), hasTelemetry);
      const [program = "", hooks] = [...script.matchAll(/<<'END'\n(.*?)^END$/gms)].map((match) => match[1]);
      assert.deepEqual(Buffer.from(program, "base64"), Buffer.from(agentProgram, "base64"));
      for (const input of [script, hooks]) {
        const { status, stderr } = spawnSync("sh", ["-n"], { input, encoding: "utf8" });
        assert.equal(status, 0, stderr);
      }
    }
  });

  it("is the same at every start of a VM, so that its first boot is not repeated", () => {
    assert.deepEqual(buildCloudInitSeed(vm), buildCloudInitSeed(vm));
  });
});
