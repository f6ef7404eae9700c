import assert from "node:assert/strict";
import { test } from "node:test";
import { kvmProbeCode } from "#runtime/qemu/host/kvm-probe-rom.ts";
import { assembleProbe } from "./build.ts";

test("the included test guest is built from probe.S", async () => {
  assert.equal((await assembleProbe()).toString("base64"), kvmProbeCode);
});
