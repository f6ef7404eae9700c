import assert from "node:assert/strict";
import { test } from "node:test";
import { type DeviceInput, planDevices, tapOptions } from "./guest-devices.ts";

const bridged = { kind: "bridge", bridge: "br0", macAddress: undefined } as const;
const boot: DeviceInput = {
  spec: { vcpus: 4, network: bridged, watchdog: true },
  image: { commandLine: "" },
  instanceId: "first",
  machineType: "q35",
  hasVhost: true,
  saved: undefined,
};
const booted = planDevices(boot);
const later = { ...boot, spec: { vcpus: 4, network: bridged, watchdog: false }, instanceId: "second" };

test("a tap gets vhost and a queue for each vCPU, and other networks get neither", () => {
  assert.deepEqual(tapOptions(booted), { netdev: ",vhost=on,queues=4", device: ",mq=on,vectors=10" });
  const network = { kind: "user", ports: [], egress: false } as const;
  assert.deepEqual(tapOptions(planDevices({ ...boot, spec: { ...boot.spec, network } })), { netdev: "", device: "" });
});

test("a guest that was suspended or has moved keeps its devices and its generation ID", () => {
  for (const memory of ["state", "arriving"] as const) {
    assert.deepEqual(planDevices({ ...later, saved: { machine: { devices: booted }, memory } }), booted);
  }
});

test("a guest loses vhost on a host without it, and does not get it back before its next boot", () => {
  const moved = planDevices({ ...later, hasVhost: false, saved: { machine: { devices: booted }, memory: "arriving" } });
  const back = planDevices({ ...later, saved: { machine: { devices: moved }, memory: "arriving" } });
  assert.deepEqual([moved.vhost, back.vhost, back.networkQueues], [false, false, 4]);
});

test("a clone, and a boot from restored disks, get another generation ID; a clone never has a balloon", () => {
  const clone = planDevices({ ...later, saved: { machine: { devices: booted }, memory: "private" } });
  for (const { generationId } of [clone, planDevices(later)]) {
    assert.match(generationId, /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/);
    assert.notEqual(generationId, booted.generationId);
  }
  assert.equal(clone.balloon, false);
});
